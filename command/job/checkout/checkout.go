// Package checkout writes a partition to a directory, with a script that runs it without Sheaf.
package checkout

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/checkout"
)

// ScriptName is the name of the script in the directory.
const ScriptName = "run.sh"

// CheckDir returns an error unless dir is missing or empty.
func CheckDir(dir string) error {
	entries, err := os.ReadDir(dir)
	switch {
	case dir == "":
		return exit.Usagef("the name of the directory is empty")
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return exit.Usagef("check out to %q: %v\nname a new or empty directory", dir, err)
	case len(entries) > 0:
		return exit.Usagef("check out to %q: it is not empty\nname a new or empty directory", dir)
	}
	return nil
}

// Write extracts the archive of a partition to a new or empty directory, and adds the script. After an error it leaves no files.
func Write(dir string, archive io.Reader) (warnings []string, err error) {
	if err := CheckDir(dir); err != nil {
		return nil, err
	}
	_, statErr := os.Stat(dir)
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	warnings, err = write(root, tar.NewReader(archive))
	if err != nil {
		for _, name := range []string{checkout.RootDir, checkout.WorkDir, checkout.ProgramDir, outDir} {
			err = errors.Join(err, root.RemoveAll(name))
		}
	}
	err = errors.Join(err, root.Close())
	if err == nil {
		return warnings, nil
	}
	if statErr != nil {
		_ = os.Remove(dir) // stays if somebody else has written to it
	}
	return nil, fmt.Errorf("check out to %q: %w", dir, err)
}

func write(root *os.Root, archive *tar.Reader) ([]string, error) {
	m, err := extract(root, archive)
	if err != nil {
		return nil, err
	}
	if m.Config.WorkDir != "" {
		if err := prepareInPlace(root, m); err != nil {
			return nil, err
		}
	}
	return m.Warnings, createFile(root, ScriptName, 0o777, time.Time{}, newScript(m))
}

func extract(root *os.Root, archive *tar.Reader) (*checkout.Manifest, error) {
	var m checkout.Manifest
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, fmt.Errorf("receive the partition: %w", err)
		}
		name := filepath.FromSlash(h.Name)
		switch {
		case name == checkout.EndName:
			return &m, nil
		case name == checkout.ManifestName:
			err = json.NewDecoder(archive).Decode(&m)
		case h.Typeflag == tar.TypeDir:
			err = root.MkdirAll(name, 0o777)
		case h.Typeflag == tar.TypeSymlink:
			err = root.Symlink(h.Linkname, name)
		default:
			err = createFile(root, name, h.FileInfo().Mode().Perm(), h.ModTime, archive)
		}
		if err != nil {
			return nil, err
		}
	}
}

// createFile creates a file and its parents. It never replaces a file.
func createFile(root *os.Root, name string, mode fs.FileMode, modified time.Time, content io.Reader) error {
	if err := root.MkdirAll(filepath.Dir(name), 0o777); err != nil {
		return err
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode|0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	err = errors.Join(err, f.Close())
	_ = root.Chtimes(name, time.Time{}, modified) // some shares let only their owner set times
	return err
}
