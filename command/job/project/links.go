package project

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
)

// A link whose target travels is a link for the task too. Entries are known by paths that lead through no such link.

// PathOf returns the path of a name, with the links to directories resolved, except for the last name.
func (t *Tree) PathOf(name string) string {
	p := t.literalPath(name)
	if IsAncestor(p) || filepath.IsAbs(filepath.FromSlash(p)) {
		return p
	}
	return path.Join(t.realDir(path.Dir(p)), path.Base(p))
}

// realDir returns the path at which tasks have a directory.
func (t *Tree) realDir(dir string) string {
	if IsAncestor(dir) {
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
	name := t.Local(p)
	if link, err := os.Lstat(name); err != nil || link.Mode()&fs.ModeSymlink == 0 || t.entries[p].Mode.IsDir() {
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

// linkText returns what a task's link at p contains, or "" if the entry does not need to be listed as a link.
func (t *Tree) linkText(p string, e Entry) string {
	if !e.IsLink() && !e.Followed {
		return ""
	}
	to, isDir := t.target(p)
	target, sent := t.entries[to]
	switch {
	case to == "":
		return ""
	case isDir && e.Layer == Own: // its upload has it
		return ""
	case isDir:
	case !sent, target.Layer == Own && e.Layer != Own: // some tasks would lack the target
		return ""
	case target.Layer == Shared && e.Layer == Own && e.Followed: // an item must be writable
		return ""
	}
	text, _ := os.Readlink(t.Local(p)) // it was just resolved
	text = filepath.ToSlash(text)
	next := path.Join(path.Dir(p), text)
	isPortable := !filepath.IsAbs(text) && !hasInnerParent(text)
	if isPortable && (next == to || t.entries[next].IsLink()) {
		return text
	}
	return filepath.ToSlash(t.LinkTo(to, filepath.Dir(t.Local(p))))
}
