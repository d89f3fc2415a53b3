package project

import (
	"cmp"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// maxPrivateBytes is the size up to which each slot gets a writable copy of a path that the command or -with names.
const maxPrivateBytes = 16 << 20

// systemDirs have the files that every node has of its own.
var systemDirs = []string{"dev", "proc", "sys", "usr", "bin", "sbin", "lib", "lib64", "etc"}

// AddWith adds a path of -with, for all tasks.
func (t *Tree) AddWith(name string) error {
	p, err := t.reach(name)
	if err != nil {
		return err
	}
	if isAncestor(p) {
		return sheaf.Invalid.Errorf("-with %q: it contains the working directory", name).WithHint("name it with -project")
	}
	return t.addForAll(p, Private)
}

// AddMatch is AddWith for the match of a glob, which leaves out items and -o.
func (t *Tree) AddMatch(name string) error {
	if t.omitted[t.path(name)] {
		return nil
	}
	return t.AddWith(name)
}

// AddNamed adds the files that a word of the command names, for all tasks. Most words name none.
func (t *Tree) AddNamed(word, glob string) error {
	limit := int64(maxPrivateBytes)
	if t.Single {
		limit = math.MaxInt64
	}
	paths, err := t.find(word, glob)
	for _, p := range paths {
		err = cmp.Or(err, t.addUpTo(limit, p, Private))
	}
	return err
}

func (t *Tree) addForAll(p string, layer Layer) error { return t.addUpTo(maxPrivateBytes, p, layer) }

// addUpTo adds a path for all tasks. If it has more than limit bytes, its files are Shared.
func (t *Tree) addUpTo(limit int64, p string, layer Layer) error {
	p = t.follow(p, true)
	if isAncestor(p) {
		return nil
	}
	for _, journal := range t.journalsOf(p) {
		if err := t.addUpTo(limit, journal, layer); err != nil {
			return err
		}
	}
	w := walker{Tree: t, root: p, layer: layer}
	if err := w.walk(); err != nil || w.bytes <= limit {
		return err
	}
	for _, p := range w.added {
		if e := t.entries[p]; e.mode.IsRegular() {
			e.layer = Shared
			t.entries[p] = e
		}
	}
	return nil
}

// AddItem adds an item of a partition, and returns the paths that the partition has to request: none if it gets the item anyway.
func (t *Tree) AddItem(name string) ([]string, error) {
	p, err := t.reach(name)
	if err != nil {
		return nil, err
	}
	p = t.follow(p, false)
	if _, known := t.entries[p]; !known && !isAncestor(p) {
		w := walker{Tree: t, root: p, layer: Own}
		err = w.walk()
	}
	if e, ok := t.entries[p]; !ok || e.layer != Own {
		return nil, err
	}
	return []string{p}, err
}

// AddDir has tasks find a directory of this machine, without its content.
func (t *Tree) AddDir(dir string) { t.addParent(dir + "/") }

// addParent adds the directory of a word.
func (t *Tree) addParent(word string) {
	dir, _ := filepath.Split(word)
	if dir == "" {
		return
	}
	if t.isInHome(word) { // its directory need not exist yet
		t.absolute.add(word)
		return
	}
	if !t.dirs[t.path(dir)] {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return
		}
	}
	if filepath.IsAbs(word) {
		top, rest, _ := strings.Cut(strings.TrimLeft(filepath.ToSlash(word), "/"), "/")
		if rest != "" && !slices.Contains(systemDirs, top) {
			t.absolute.add(word)
		}
		return
	}
	p, err := t.reach(dir + "file")
	t.dirs[path.Dir(p)] = err == nil
}

// isInHome reports whether a name is an absolute path below the user's home directory.
func (t *Tree) isInHome(name string) bool {
	home, err := os.UserHomeDir()
	return err == nil && filepath.IsAbs(name) && strings.HasPrefix(name, filepath.Clean(home)+string(filepath.Separator))
}

// find returns the paths that a word names, as a name or as a glob, and that may travel.
func (t *Tree) find(word, glob string) (paths []string, err error) {
	t.addParent(word)
	if word == "" || filepath.IsAbs(word) {
		return nil, nil
	}
	names := []string{word}
	if _, err := os.Stat(word); err != nil {
		names = nil
		if strings.Trim(glob, "*?./") != "" { // a lone * is arithmetic, or the project
			names, _ = filepath.Glob(glob) // a malformed one names nothing
		}
		names = slices.DeleteFunc(names, func(name string) bool { return filepath.Base(name)[0] == '.' && path.Base(glob)[0] != '.' })
	}
	for _, name := range names {
		p, err := t.reach(name)
		if err != nil {
			return nil, err
		}
		info, err := os.Stat(name)
		switch _, known := t.entries[p]; {
		case err != nil, isAncestor(p), t.isStream(info):
		case known:
			paths = append(paths, p)
		case t.inEnvironment(p):
			t.environments.add(p)
		case t.leadsToSecret(p):
		case !info.IsDir() || !isToolDir(t.local(p)):
			paths = append(paths, p)
		}
	}
	return paths, nil
}

// leadsToSecret reports whether a path is a secret, or is in a directory of them.
func (t *Tree) leadsToSecret(p string) bool {
	for ; !isAncestor(p); p = path.Dir(p) {
		target, _ := filepath.EvalSymlinks(t.local(p)) // Stat fails too
		if info, err := os.Stat(target); err == nil && (isSecret(t.local(p), info) || isSecret(target, info)) {
			return true
		}
	}
	return false
}

// inEnvironment reports whether a path is part of a virtualenv or conda environment, which works only where it was created.
func (t *Tree) inEnvironment(p string) bool {
	if name := path.Base(path.Dir(p)); name != "bin" && name != "Scripts" {
		return false
	}
	return IsEnvironment(t.local(path.Dir(path.Dir(p))))
}

// Omit leaves a file or directory out of the project. Tasks still find an empty directory.
func (t *Tree) Omit(name string) { t.omitted[t.path(name)] = true }

func (t *Tree) isStream(info fs.FileInfo) bool {
	return slices.ContainsFunc(t.streams, func(stream fs.FileInfo) bool { return os.SameFile(stream, info) })
}
