// Package project decides which of the caller's files a remote task of `agent run` sees, and moves the files that tasks return into place.
//
// Files are known by their path: slash-separated, clean and relative to the working directory. A path may begin with "..", so the tree
// that travels has its root above all that its paths reach.
package project

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/upload"
	"github.com/sheaf-run/agent/sheaf"
)

// Layer says how a file reaches the tasks.
type Layer uint8

// The layers.
const (
	Private Layer = iota // each slot has a writable copy
	Shared               // each node has one read-only copy
	Own                  // only the partitions that name it get a copy
)

// entry is a file, directory or link that travels, as it was at the submission.
type entry struct {
	size, modified int64
	changed        int64 // see ownChangeTime
	mode           fs.FileMode
	layer          Layer
	followed       bool // it is the target of a link
}

// Tree is the files that travel. Call its methods in this order: Omit, AddWith and AddNamed, then AddItem, AddOwn and NoteOwn, then
// ShareValues, AddProject, AddSiblings and Files.
type Tree struct {
	Umask fs.FileMode // of the tasks
	// Single says that the command has no items. Its one task gets a writable copy of what it names, whatever the size.
	Single bool
	// OnReturn is called when a file of this machine has been replaced or deleted for a task.
	OnReturn func(name string)

	workDir  string // absolute, without links
	typedDir string // the same as the shell spells it
	up       int    // how many directories above workDir travel
	started  time.Time

	entries map[string]entry
	omitted map[string]bool // not part of the project
	values  map[string]bool // not part of it either: what the values of single partitions name, unless ShareValues adds it
	parents map[string]bool // directories that lead to an entry, as they are spelled
	dirs    map[string]bool // directories that must exist, even if they are empty
	outside map[string]bool // directories outside workDir that tasks may return files to
	streams []fs.FileInfo   // the files that this process prints to
	history *History

	realDirs map[string]string              // see realDir
	rules    []*rules                       // of the projects
	siblings map[string]map[string][]string // files that do not travel, by directory and by name without extension

	linked   usage    // of the directories that links of items lead to
	journals []string // ignored files with the name of a journal

	environments, absolute examples // what the command names, and what stays behind
}

// New returns an empty tree for the working directory. history may be nil.
func New(history *History) (*Tree, error) {
	t := &Tree{Umask: usualUmask, started: time.Now(), history: history, OnReturn: func(string) {},
		entries: map[string]entry{}, omitted: map[string]bool{}, parents: map[string]bool{},
		dirs: map[string]bool{}, outside: map[string]bool{}, values: map[string]bool{},
		siblings: map[string]map[string][]string{}, realDirs: map[string]string{}}
	var err error
	if t.typedDir, err = os.Getwd(); err == nil {
		t.workDir, err = filepath.EvalSymlinks(t.typedDir)
	}
	if err != nil {
		return nil, fmt.Errorf("find the working directory: %w", err)
	}
	for _, stream := range []*os.File{os.Stdout, os.Stderr} {
		if info, err := stream.Stat(); err == nil && info.Mode().IsRegular() {
			t.streams = append(t.streams, info)
		}
	}
	return t, nil
}

// Relative returns a name by which a remote task finds a file of this machine: the name itself if that works.
func (t *Tree) Relative(name string) string {
	slashed := filepath.ToSlash(name)
	if !filepath.IsAbs(name) && !hasInnerParent(slashed) && levelsUp(path.Clean(slashed)) <= t.depth() {
		return slashed
	}
	relative := t.literalPath(name)
	if strings.HasSuffix(slashed, "/") {
		relative += "/"
	}
	if strings.HasPrefix(relative, "-") {
		return "./" + relative
	}
	return relative
}

// literalPath returns the path of a name. It is absolute only for a file on another drive.
func (t *Tree) literalPath(name string) string {
	if !filepath.IsAbs(name) && !strings.Contains(name, "..") {
		return path.Clean(filepath.ToSlash(name))
	}
	inner := hasInnerParent(filepath.ToSlash(name))
	if !filepath.IsAbs(name) {
		name = t.workDir + string(filepath.Separator) + name
	} else if rest, ok := strings.CutPrefix(name, t.typedDir+string(filepath.Separator)); ok {
		name = t.workDir + string(filepath.Separator) + rest
	}
	if inner { // link/.. is not the directory that contains the link
		end := strings.LastIndex(filepath.ToSlash(name)+"/", "/../") + len("/..")
		if resolved, err := filepath.EvalSymlinks(name[:end]); err == nil {
			name = resolved + name[end:]
		}
	}
	if relative, err := filepath.Rel(t.workDir, name); err == nil {
		name = relative
	}
	return filepath.ToSlash(name)
}

// local returns the name of a path on this machine.
func (t *Tree) local(p string) string { return filepath.Join(t.workDir, filepath.FromSlash(p)) }

// hasInnerParent reports whether ".." follows another name.
func hasInnerParent(name string) bool {
	for strings.HasPrefix(name, "./") || strings.HasPrefix(name, "../") {
		_, name, _ = strings.Cut(name, "/")
	}
	return strings.Contains(name+"/", "/../")
}

// levelsUp counts the ".." that a clean path begins with.
func levelsUp(p string) (n int) {
	for ; p == ".." || strings.HasPrefix(p, "../"); n++ {
		p = p[min(len("../"), len(p)):]
	}
	return n
}

// isAncestor reports whether a path is the working directory, or one that contains it.
func isAncestor(p string) bool { return p == "." || path.Base(p) == ".." }

func (t *Tree) workDirNames() []string {
	return strings.FieldsFunc(filepath.ToSlash(t.workDir[len(filepath.VolumeName(t.workDir)):]), func(r rune) bool { return r == '/' })
}

func (t *Tree) depth() int { return len(t.workDirNames()) }

// reach extends the tree so that a task can follow a name, and returns the name's path.
func (t *Tree) reach(name string) (string, error) {
	p := t.path(name)
	if filepath.IsAbs(filepath.FromSlash(p)) {
		return "", sheaf.Invalid.Errorf("cannot send %q: it is on another drive", name).WithHint("run the command on that drive")
	}
	if up := max(levelsUp(p), levelsUp(path.Clean(filepath.ToSlash(name)))); up > t.up {
		t.up = min(up, t.depth())
	}
	if levelsUp(p) > 0 && !isAncestor(p) {
		t.outside[path.Dir(p)] = true
	}
	for dir := path.Dir(t.literalPath(name)); !isAncestor(dir) && !t.parents[dir]; dir = path.Dir(dir) {
		t.parents[dir], t.up = true, max(t.up, levelsUp(dir))
		t.follow(t.path(dir), false)
	}
	return p, nil
}

// rootLevels returns how many directories the root is above workDir. It contains the uppermost one that travels, so that this keeps its
// name, unless a job cannot have that.
func (t *Tree) rootLevels() int {
	if names := t.workDirNames(); t.up < len(names) && utf8.ValidString(names[len(names)-1-t.up]) {
		return t.up + 1
	}
	return t.up
}

// WorkDir returns the working directory below the root, or "" if it is the root.
func (t *Tree) WorkDir() string {
	names := t.workDirNames()
	return strings.Join(names[len(names)-t.rootLevels():], "/")
}

// Name returns the name of a path below the root.
func (t *Tree) Name(p string) string { return path.Join(t.WorkDir(), p) }

// Root returns the root of the tree on this machine.
func (t *Tree) Root() string { return t.local(t.RootPath()) }

// RootPath returns the path of the root.
func (t *Tree) RootPath() string { return strings.Repeat("../", t.rootLevels()) }

// Path returns the path of a name below the root, which a node has sent.
func (t *Tree) Path(name string) (string, error) {
	if !filepath.IsLocal(name) || path.Clean(name) != filepath.ToSlash(name) {
		return "", fmt.Errorf("the task returned %q, which is no valid path on this machine", name)
	}
	return t.literalPath(t.RootPath() + name), nil
}

// LinkTo returns the target that leads a link in a directory of this machine to a path.
func (t *Tree) LinkTo(p, dir string) string {
	target, err := filepath.Rel(dir, t.local(p))
	if err != nil { // on another drive
		return t.local(p)
	}
	return target
}

// Files returns the files of a layer.
func (t *Tree) Files(layer Layer) (files []upload.File) {
	workDir := t.WorkDir()
	for p, e := range t.entries {
		if e.layer != layer || layer != Own && t.linkText(p, e) != "" {
			continue
		}
		f := upload.File{Path: path.Join(workDir, p), Shallow: e.mode.IsDir()}
		if e.followed {
			f.From = t.local(p)
		}
		files = append(files, f)
	}
	for p := range t.dirs {
		if _, known := t.entries[p]; layer == Private && !known && !isAncestor(p) {
			files = append(files, upload.File{Path: path.Join(workDir, p), From: t.local(p), Shallow: true})
		}
	}
	if layer == Private {
		files = append(files, t.modesFile())
	}
	return files
}

// Changed reports whether a file that was sent has changed on this machine since.
func (t *Tree) Changed(name string) bool {
	p := t.path(name)
	e, sent := t.entries[p]
	if !sent || !e.mode.IsRegular() {
		return false
	}
	info, err := os.Stat(t.local(p))
	if err != nil || info.Size() != e.size || info.ModTime().UnixNano() != e.modified {
		return true
	}
	// An edit may keep both, as cp -p and editors of tags do. New permissions are no edit.
	changed := ownChangeTime(info)
	return changed != e.changed && changed != 0 && e.changed != 0 && info.Mode() == e.mode
}

// Sends reports whether any task gets a file of this machine.
func (t *Tree) Sends(name string) bool {
	_, sent := t.entries[t.path(name)]
	return sent
}

// SendsToAll reports whether every task gets a path.
func (t *Tree) SendsToAll(p string) bool {
	e, sent := t.entries[p]
	return sent && e.layer != Own
}

func (t *Tree) isDir(p string) bool {
	info, err := os.Stat(t.local(p))
	return err == nil && info.IsDir()
}
