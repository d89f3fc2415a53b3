package checkout

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/checkout"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	// outDir replaces the hidden directory of {out}, which was removed with its run.
	outDir = "out"
	// outMarker stands for outDir in the task's arguments and variables. No path of the tree begins like it.
	outMarker = checkout.Root + outDir
)

// hiddenOutDir matches a value up to the end of a partition's hidden directory; see package outdir.
var hiddenOutDir = lazy.Regexp(`(?s)^.*\.sheaf-out-\d+/(up/(?:[^/]+/){0,2}\d+-sheaf-task|\d+)`)

// prepareInPlace completes the checkout of a task that ran in the user's directory. The node has not staged its files, so they are read
// here, with the user's permissions.
func prepareInPlace(root *os.Root, m *checkout.Manifest) (err error) {
	if m.Config.WorkDir == "." {
		if m.Config.WorkDir, err = os.Getwd(); err != nil {
			return err
		}
	}
	if err := redirectOut(root, m); err != nil {
		return err
	}
	if _, err := os.Stat(m.Config.WorkDir); err != nil {
		m.Warnings = append(m.Warnings, fmt.Sprintf("the task's directory is missing here, so the checkout has none of its files: %v", err))
		return nil
	}
	c := &itemCopier{root: root, manifest: m, seen: map[string]bool{}}
	if c.self, err = root.Stat("."); err != nil {
		return err
	}
	for i, value := range slices.Concat(m.Values, m.Config.Args, [][]byte{m.Config.Program}) {
		name := filepath.Clean(string(value))
		if !filepath.IsLocal(name) || name == "." {
			continue
		}
		isItem := i < len(m.Values)
		if err := c.copy(name, isItem); err != nil {
			return err
		}
	}
	m.Warnings = append(m.Warnings, fmt.Sprintf("the task ran in place: %s runs it in %q again, on the original files", ScriptName,
		m.Config.WorkDir))
	return nil
}

// redirectOut replaces the hidden directory of {out} by outDir, and creates the directories that the task expects there.
func redirectOut(root *os.Root, m *checkout.Manifest) error {
	var hidden []byte
	for _, value := range slices.Concat(m.Values, m.Config.Args) {
		hidden = bytes.Clone(hiddenOutDir().Find(value))
		if hidden != nil {
			break
		}
	}
	if hidden == nil {
		return nil
	}
	used := slices.Concat(m.Config.Args, m.Env)
	err := root.MkdirAll(outDir, 0o777)
	for _, value := range m.Values {
		if below, ok := strings.CutPrefix(string(value), string(hidden)+"/"); ok {
			isUsedAsDir := slices.ContainsFunc(used, func(s []byte) bool { return bytes.Contains(s, []byte(string(value)+"/")) })
			if !isUsedAsDir {
				below = path.Dir(below)
			}
			err = errors.Join(err, root.MkdirAll(filepath.Join(outDir, below), 0o777))
		}
	}
	if m.Request != nil {
		m.Request = bytes.ReplaceAll(m.Request, hidden, []byte(outMarker))
	}
	for _, list := range [][][]byte{m.Config.Args, m.Env} {
		for i := range list {
			list[i] = bytes.ReplaceAll(list[i], hidden, []byte(outMarker))
		}
	}
	return err
}

// itemCopier copies the files that a task in place names to the checkout's working directory.
type itemCopier struct {
	root     *os.Root
	self     fs.FileInfo // of root, which may be within an item
	manifest *checkout.Manifest
	seen     map[string]bool
}

// copy copies a file, or with recurse a directory. It ignores names that are neither.
func (c *itemCopier) copy(name string, recurse bool) error {
	host := filepath.Join(c.manifest.Config.WorkDir, name)
	info, err := os.Stat(host)
	if err != nil {
		return nil //nolint:nilerr // most values and arguments are not files
	}
	if c.seen[name] || os.SameFile(info, c.self) || (info.IsDir() && !recurse) {
		return nil
	}
	c.seen[name] = true
	if info.IsDir() {
		entries, err := os.ReadDir(host)
		err = errors.Join(err, c.root.MkdirAll(filepath.Join(checkout.WorkDir, name), 0o777))
		for _, e := range entries {
			err = errors.Join(err, c.copy(filepath.Join(name, e.Name()), e.IsDir()))
		}
		return err
	}
	if !info.Mode().IsRegular() {
		return nil
	}
	f, err := os.Open(host)
	if err != nil { // which may be why the partition failed
		c.manifest.Warnings = append(c.manifest.Warnings, fmt.Sprintf("%q is missing from the checkout: %v", name, err))
		return nil
	}
	defer func() { _ = f.Close() }() // only read
	if info.ModTime().After(c.manifest.Submitted) {
		c.manifest.Warnings = append(c.manifest.Warnings, fmt.Sprintf("%q changed since the run began", name))
	}
	return createFile(c.root, filepath.Join(checkout.WorkDir, name), info.Mode().Perm(), info.ModTime(), f)
}
