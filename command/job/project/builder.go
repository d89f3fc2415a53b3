package project

import (
	"cmp"
	"io/fs"
	"math"
	"path"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// maxPrivateBytes is the size up to which each slot gets a writable copy of a path that the command or -with names.
const maxPrivateBytes = 16 << 20

// Builder adds files to a tree. The first method that adds a file decides on its layer, so call them in this order: Omit; AddWith and
// AddNamed; AddItem, AddOwn and NoteOwn; ShareValues; AddProject; AddSiblings.
type Builder struct {
	// Single means that the command has no items. Its one task gets a writable copy of what it names, whatever the size.
	Single bool

	tree     *Tree
	parents  map[string]bool                // directories that lead to an entry, as they are spelled
	siblings map[string]map[string][]string // files that do not travel, by directory and by name without extension
	linked   usage                          // of the directories that links of items lead to
	journals []string                       // ignored files with the name of a journal

	environments, absolute phrase.Examples // what the command names, and what stays behind
}

// NewBuilder returns the builder of an empty tree.
func NewBuilder(t *Tree) *Builder {
	return &Builder{tree: t, parents: map[string]bool{},
		siblings: map[string]map[string][]string{}}
}

// Omit leaves a file or directory out of the project. Tasks still find an empty directory.
func (b *Builder) Omit(name string) { b.tree.omitted[b.tree.PathOf(name)] = true }

// AddWith adds a path of -with, for all tasks.
func (b *Builder) AddWith(name string) error {
	p, err := b.reach(name)
	if err != nil {
		return err
	}
	if IsAncestor(p) {
		return sheaf.Invalid.Errorf("-with %q: it contains the working directory", name).WithHint("name it with -project")
	}
	return b.addForAll(p, Private)
}

// AddMatch is AddWith for the match of a glob, which leaves out items and -o.
func (b *Builder) AddMatch(name string) error {
	if b.tree.omitted[b.tree.PathOf(name)] {
		return nil
	}
	return b.AddWith(name)
}

// AddNamed adds the files that a word of the command names, for all tasks. Most words name none.
func (b *Builder) AddNamed(word, glob string) error {
	limit := int64(maxPrivateBytes)
	if b.Single {
		limit = math.MaxInt64
	}
	paths, err := b.find(word, glob)
	for _, p := range paths {
		err = cmp.Or(err, b.addUpTo(limit, p, Private))
	}
	return err
}

func (b *Builder) addForAll(p string, layer Layer) error { return b.addUpTo(maxPrivateBytes, p, layer) }

// addUpTo adds a path for all tasks. If it has more than limit bytes, its files are Shared.
func (b *Builder) addUpTo(limit int64, p string, layer Layer) error {
	p = b.follow(p, true)
	if IsAncestor(p) {
		return nil
	}
	for _, journal := range b.tree.JournalsOf(p) {
		if err := b.addUpTo(limit, journal, layer); err != nil {
			return err
		}
	}
	w := walker{builder: b, tree: b.tree, root: p, layer: layer}
	if err := w.walk(); err != nil || w.bytes <= limit {
		return err
	}
	for _, p := range w.added {
		if e := b.tree.entries[p]; e.Mode.IsRegular() {
			e.Layer = Shared
			b.tree.entries[p] = e
		}
	}
	return nil
}

// AddItem adds an item of a partition, and returns the paths that the partition has to request: none if it gets the item anyway.
func (b *Builder) AddItem(name string) ([]string, error) {
	p, err := b.reach(name)
	if err != nil {
		return nil, err
	}
	p = b.follow(p, false)
	if _, known := b.tree.entries[p]; !known && !IsAncestor(p) {
		w := walker{builder: b, tree: b.tree, root: p, layer: Own}
		err = w.walk()
	}
	if e, ok := b.tree.entries[p]; !ok || e.Layer != Own {
		return nil, err
	}
	return []string{p}, err
}

// AddDir has tasks find a directory of this machine, without its content.
func (b *Builder) AddDir(dir string) { b.addParent(dir + "/") }

// reach extends the tree so that a task can follow a name, and returns the name's path.
func (b *Builder) reach(name string) (string, error) {
	p := b.tree.PathOf(name)
	if filepath.IsAbs(filepath.FromSlash(p)) {
		return "", sheaf.Invalid.Errorf("cannot send %q: it is on another drive", name).WithHint("run the command on that drive")
	}
	if up := max(LevelsUp(p), LevelsUp(path.Clean(filepath.ToSlash(name)))); up > b.tree.up {
		b.tree.up = min(up, b.tree.depth())
	}
	if LevelsUp(p) > 0 && !IsAncestor(p) {
		b.tree.outside[path.Dir(p)] = true
	}
	for dir := path.Dir(b.tree.literalPath(name)); !IsAncestor(dir) && !b.parents[dir]; dir = path.Dir(dir) {
		b.parents[dir] = true
		b.tree.up = max(b.tree.up, LevelsUp(dir))
		b.follow(b.tree.PathOf(dir), false)
	}
	return p, nil
}

// follow adds a link for all tasks, and returns the path of its target, which the caller adds. It returns any other path unchanged, and
// also a link to a file, unless files is set and that file is in the working directory.
func (b *Builder) follow(p string, files bool) string {
	to, isDir := b.tree.target(p)
	staysLink := isDir || (files && LevelsUp(to) == 0)
	if to == "" || !staysLink {
		return p
	}
	b.tree.entries[p] = Entry{Mode: fs.ModeSymlink}
	b.tree.up = max(b.tree.up, LevelsUp(to))
	if isDir {
		b.tree.dirs[to] = true
	}
	if LevelsUp(to) > 0 {
		b.tree.outside[to] = true
	}
	return to
}

// Warnings describes what tasks do not see although the user may expect it.
func (b *Builder) Warnings() (list []string) {
	list = b.environments.AppendTo(list, "environments stay on this machine: %s\n"+
		phrase.RemedyInstallPackages+", and name the program without its directory")
	return b.absolute.AppendTo(list, "absolute paths mean the files of the node, and nothing comes back from there: %s\n"+
		"for the files of this machine, write relative paths")
}
