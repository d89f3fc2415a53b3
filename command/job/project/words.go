package project

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/userfiles/ignore"
)

// systemDirs have the files that every node has of its own.
var systemDirs = []string{"dev", "proc", "sys", "usr", "bin", "sbin", "lib", "lib64", "etc"}

// find returns the paths that a word names, as a name or as a glob, and that may travel.
func (b *Builder) find(word, glob string) (paths []string, err error) {
	b.addParent(word)
	if word == "" || filepath.IsAbs(word) {
		return nil, nil
	}
	names := []string{word}
	if _, err := os.Stat(word); err != nil {
		names = nil
		if strings.Trim(glob, "*?./") != "" { // a lone * is arithmetic, or the project
			names, _ = filepath.Glob(glob) // a malformed one names nothing
		}
		if path.Base(glob)[0] != '.' { // as in a shell
			names = slices.DeleteFunc(names, func(name string) bool { return filepath.Base(name)[0] == '.' })
		}
	}
	for _, name := range names {
		p, err := b.reach(name)
		if err != nil {
			return nil, err
		}
		info, err := os.Stat(name)
		_, known := b.tree.entries[p]
		switch {
		case err != nil, IsAncestor(p), b.tree.IsStream(info):
		case known:
			paths = append(paths, p)
		case b.tree.inEnvironment(p):
			b.environments.Add(p)
		case b.tree.isSecret(p):
		case !info.IsDir() || !ignore.IsToolDir(b.tree.Local(p)):
			paths = append(paths, p)
		}
	}
	return paths, nil
}

// addParent adds the directory of a word.
func (b *Builder) addParent(word string) {
	dir, _ := filepath.Split(word)
	if dir == "" {
		return
	}
	if isInHome(word) { // its directory need not exist yet
		b.absolute.Add(word)
		return
	}
	if !b.tree.dirs[b.tree.PathOf(dir)] {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return
		}
	}
	if filepath.IsAbs(word) {
		top, rest, _ := strings.Cut(strings.TrimLeft(filepath.ToSlash(word), "/"), "/")
		if rest != "" && !slices.Contains(systemDirs, top) {
			b.absolute.Add(word)
		}
		return
	}
	p, err := b.reach(dir + "file")
	b.tree.dirs[path.Dir(p)] = err == nil
}

// isInHome reports whether a name is an absolute path below the user's home directory.
func isInHome(name string) bool {
	home, err := os.UserHomeDir()
	return err == nil && filepath.IsAbs(name) && strings.HasPrefix(name, filepath.Clean(home)+string(filepath.Separator))
}

// inEnvironment reports whether a path is part of a virtualenv or conda environment, which works only where it was created.
func (d Dir) inEnvironment(p string) bool {
	if name := path.Base(path.Dir(p)); name != "bin" && name != "Scripts" {
		return false
	}
	return ignore.IsEnvironment(d.Local(path.Dir(path.Dir(p))))
}

// maxSharedValues limits the files that ShareValues adds to the copy of each slot.
var maxSharedValues = usage{2_000, maxPrivateBytes}

// AddOwn is AddItem for the files that a word of one partition's command names. If there are more than limit, all tasks get them.
func (b *Builder) AddOwn(word, glob, item string, limit int) (own []string, err error) {
	paths, err := b.NoteOwn(word, glob, item)
	if err != nil {
		return nil, err
	}
	for _, p := range paths {
		var added []string
		if len(paths) > limit {
			err = b.addForAll(p, Shared)
		} else {
			added, err = b.AddItem(p)
		}
		if err != nil {
			return nil, err
		}
		own = append(own, added...)
	}
	return own, nil
}

// NoteOwn returns the paths for AddOwn, and keeps them out of the project. Call it for the partitions that are finished, so that the others
// see the same as in a run of all. A directory that contains the partition's item, such as {//}, is only created.
func (b *Builder) NoteOwn(word, glob, item string) ([]string, error) {
	paths, err := b.find(word, glob)
	paths = slices.DeleteFunc(paths, func(p string) bool { return strings.HasPrefix(b.tree.PathOf(item), b.tree.realDir(p)+"/") })
	for _, p := range paths {
		if !b.tree.omitted[p] && !b.tree.SendsToAll(p) {
			b.tree.partitionPaths[p], b.tree.partitionPaths[b.tree.realDir(p)] = true, true
		}
	}
	return paths, err
}

// ShareValues gives all tasks the small ones of the files of AddOwn and NoteOwn. These are often settings that include each other.
func (b *Builder) ShareValues() error {
	measure := func(p string, free usage) usage {
		return b.tree.measure(b.tree.realDir(p), free, func(string) bool { return false })
	}
	for _, p := range fitting(maps.Keys(b.tree.partitionPaths), maxSharedValues, measure) {
		if err := b.addForAll(p, Private); err != nil {
			return err
		}
		delete(b.tree.partitionPaths, p)
	}
	return nil
}
