package project

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
)

// A link whose target travels is a link for the task too. Entries are known by paths that lead through no such link.

func (e entry) isLink() bool { return e.mode&fs.ModeSymlink != 0 }

// path is literalPath with the links to directories resolved, except for the last name.
func (t *Tree) path(name string) string {
	p := t.literalPath(name)
	if isAncestor(p) || filepath.IsAbs(filepath.FromSlash(p)) {
		return p
	}
	return path.Join(t.realDir(path.Dir(p)), path.Base(p))
}

// realDir returns the path at which tasks have a directory.
func (t *Tree) realDir(dir string) string {
	if isAncestor(dir) {
		return dir
	}
	if _, known := t.realDirs[dir]; !known {
		p := path.Join(t.realDir(path.Dir(dir)), path.Base(dir))
		if to, isDir := t.target(p); isDir {
			p = to
		}
		t.realDirs[dir] = p
	}
	return t.realDirs[dir]
}

// target returns the path that a link leads to. It is "" if p is no link, or has to travel as a copy of its target.
func (t *Tree) target(p string) (to string, isDir bool) {
	name := t.local(p)
	if link, err := os.Lstat(name); err != nil || link.Mode()&fs.ModeSymlink == 0 || t.entries[p].mode.IsDir() {
		return "", false
	}
	dir, _ := filepath.EvalSymlinks(filepath.Dir(name)) // then the next one fails too
	resolved, err := filepath.EvalSymlinks(name)
	if err != nil || dir != filepath.Dir(name) {
		return "", false
	}
	info, err := os.Stat(resolved)
	to = t.literalPath(resolved)
	if err != nil || filepath.IsAbs(filepath.FromSlash(to)) {
		return "", false
	}
	return to, info.IsDir()
}

// follow adds a link for all tasks, and returns the path of its target, which the caller adds. It returns any other path unchanged, and
// also a link to a file, unless files is set and that file is in the working directory.
func (t *Tree) follow(p string, files bool) string {
	to, isDir := t.target(p)
	if to == "" || !isDir && (!files || levelsUp(to) > 0) {
		return p
	}
	t.entries[p], t.up = entry{mode: fs.ModeSymlink}, max(t.up, levelsUp(to))
	if isDir {
		t.dirs[to] = true
	}
	if levelsUp(to) > 0 {
		t.outside[to] = true
	}
	return to
}

// linkText returns what a task's link at p contains, or "" if the entry does not need to be listed as a link.
func (t *Tree) linkText(p string, e entry) string {
	if !e.isLink() && !e.followed {
		return ""
	}
	to, isDir := t.target(p)
	target, sent := t.entries[to]
	switch {
	case to == "", isDir && e.layer == Own: // its upload has it
		return ""
	case isDir:
	case !sent, target.layer == Own && e.layer != Own, target.layer == Shared && e.layer == Own && e.followed:
		return ""
	}
	text, _ := os.Readlink(t.local(p)) // it was just resolved
	text = filepath.ToSlash(text)
	if next := path.Join(path.Dir(p), text); !filepath.IsAbs(text) && !hasInnerParent(text) && (next == to || t.entries[next].isLink()) {
		return text
	}
	return filepath.ToSlash(t.LinkTo(to, filepath.Dir(t.local(p))))
}

// destination returns the path of the file of this machine that a returned one replaces.
func (t *Tree) destination(f Returned) string {
	name := t.local(f.Path)
	if f.Link == "" && !f.Replaced {
		if resolved, err := filepath.EvalSymlinks(name); err == nil {
			return t.literalPath(resolved)
		}
	}
	if dir, err := filepath.EvalSymlinks(filepath.Dir(name)); err == nil {
		return t.literalPath(filepath.Join(dir, filepath.Base(name)))
	}
	return f.Path
}
