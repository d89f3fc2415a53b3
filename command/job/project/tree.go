// Package project decides which of the caller's files a remote task of `agent run` sees. A [Builder] fills a [Tree] with them.
//
// Files are known by their path: slash-separated, clean and relative to the working directory. A path may begin with "..", so the tree
// that travels has its root above all that its paths reach.
package project

import (
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// Layer says how a file reaches the tasks.
type Layer uint8

// The layers.
const (
	Private Layer = iota // each slot has a writable copy
	Shared               // each node has one read-only copy
	Own                  // only the partitions that name it get a copy
)

// Entry is a file, directory or link that travels, as it was at the submission.
type Entry struct {
	Size     int64
	Mode     fs.FileMode
	Layer    Layer
	Followed bool // it is the target of a link

	modified int64
	changed  int64 // see ownChangeTime
}

// IsLink reports whether tasks get a link.
func (e Entry) IsLink() bool { return e.Mode&fs.ModeSymlink != 0 }

// Tree is the files that travel.
type Tree struct {
	Dir
	Umask   fs.FileMode // of the tasks
	History *History    // may be nil

	started time.Time
	streams []fs.FileInfo // the files that this process prints to

	up       int // how many directories above the working directory travel
	entries  map[string]Entry
	omitted  map[string]bool   // not part of the project
	dirs     map[string]bool   // directories that must exist, even if they are empty
	outside  map[string]bool   // directories outside the working directory that tasks may return files to
	realDirs map[string]string // see realDir

	partitionPaths map[string]bool // what the values of single partitions name; no part of the project
	rules          []*ignore.Rules // of the projects
	ownRules       *ignore.Rules   // of the working directory, which need not be a project
}

// New returns an empty tree for the working directory.
func New(history *History) (*Tree, error) {
	dir, err := openDir()
	if err != nil {
		return nil, err
	}
	netfs.Measure(".")
	t := &Tree{Dir: dir, Umask: usualUmask, History: history, started: time.Now(), entries: map[string]Entry{},
		omitted: map[string]bool{}, dirs: map[string]bool{}, outside: map[string]bool{}, realDirs: map[string]string{},
		partitionPaths: map[string]bool{}}
	if t.ownRules, err = ignore.Open(dir.workDir); err != nil {
		return nil, sendError(".", err)
	}
	for _, stream := range []*os.File{os.Stdout, os.Stderr} {
		if info, err := stream.Stat(); err == nil && info.Mode().IsRegular() {
			t.streams = append(t.streams, info)
		}
	}
	return t, nil
}

// Entry returns what travels at a path. It is zero if nothing does.
func (t *Tree) Entry(p string) (e Entry, sent bool) {
	e, sent = t.entries[p]
	return e, sent
}

// Entries returns all that travels, by path.
func (t *Tree) Entries() iter.Seq2[string, Entry] { return maps.All(t.entries) }

// AcceptsFilesIn reports whether tasks may return files to a directory outside the working directory.
func (t *Tree) AcceptsFilesIn(dir string) bool { return t.outside[dir] }

// IsStream reports whether this process prints to a file.
func (t *Tree) IsStream(info fs.FileInfo) bool {
	return slices.ContainsFunc(t.streams, func(stream fs.FileInfo) bool { return os.SameFile(stream, info) })
}

// isForbidden reports whether the .sheafignore of any project excludes a path.
func (t *Tree) isForbidden(p string, isDir bool) bool {
	return slices.ContainsFunc(t.rules, func(r *ignore.Rules) bool { return r.Forbids(t.Local(p), isDir) })
}

// isSecret reports whether a path is a secret, or is in a directory of them.
func (t *Tree) isSecret(p string) bool { return t.ownRules.EnclosingSecret(t.Local(p)) != "" }

// StaysBehind reports whether a directory that exists never travels, because of its kind.
func (t *Tree) StaysBehind(dir string) bool {
	info, err := os.Lstat(t.Local(dir))
	return err == nil && (ignore.IsToolDir(t.Local(dir)) || t.ownRules.IsSecret(t.Local(dir), info))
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
func (t *Tree) Root() string { return t.Local(t.RootPath()) }

// RootPath returns the path of the root.
func (t *Tree) RootPath() string { return strings.Repeat("../", t.rootLevels()) }

// Path returns the path of a name below the root, which a node has sent.
func (t *Tree) Path(name string) (string, error) {
	if !filepath.IsLocal(name) || path.Clean(name) != filepath.ToSlash(name) {
		return "", fmt.Errorf("the task returned %q, which is no valid path on this machine", name)
	}
	return t.literalPath(t.RootPath() + name), nil
}

// Files returns the files of a layer.
func (t *Tree) Files(layer Layer) (files []upload.File) {
	workDir := t.WorkDir()
	for p, e := range t.entries {
		if e.Layer != layer {
			continue
		}
		if layer != Own && t.linkText(p, e) != "" { // modesFile lists it
			continue
		}
		f := upload.File{Path: path.Join(workDir, p), Shallow: e.Mode.IsDir()}
		if e.Followed {
			f.From = t.Local(p)
		}
		files = append(files, f)
	}
	for p := range t.dirs {
		if _, known := t.entries[p]; layer == Private && !known && !IsAncestor(p) {
			files = append(files, upload.File{Path: path.Join(workDir, p), From: t.Local(p), Shallow: true})
		}
	}
	if layer == Private {
		files = append(files, t.modesFile())
	}
	return files
}

// Changed reports whether a file that was sent has changed on this machine since.
func (t *Tree) Changed(name string) bool {
	p := t.PathOf(name)
	e, sent := t.entries[p]
	if !sent || !e.Mode.IsRegular() {
		return false
	}
	info, err := netfs.Stat(t.Local(p))
	if err != nil || info.Size() != e.Size || info.ModTime().UnixNano() != e.modified {
		return true
	}
	// An edit may keep both, as cp -p and editors of tags do. New permissions are no edit.
	changed := ownChangeTime(info)
	areKnown := changed != 0 && e.changed != 0
	return areKnown && changed != e.changed && info.Mode() == e.Mode
}

// Sends reports whether any task gets a file of this machine.
func (t *Tree) Sends(name string) bool {
	_, sent := t.entries[t.PathOf(name)]
	return sent
}

// SendsToAll reports whether every task gets a path.
func (t *Tree) SendsToAll(p string) bool {
	e, sent := t.entries[p]
	return sent && e.Layer != Own
}

// ChangedSinceStart reports whether a file exists, and was written on this machine since the tree was created.
func (t *Tree) ChangedSinceStart(name string) bool {
	p := t.PathOf(name)
	info, err := netfs.Stat(t.Local(p))
	if err != nil || info.IsDir() {
		return false
	}
	if e, sent := t.entries[p]; sent && e.Mode.IsRegular() {
		return t.Changed(p)
	}
	return netfs.FromFile(info, inode.ChangeTime(info)) > netfs.FromLocal(t.started)
}

// ownChangeTime returns when a file was last written or renamed. It returns 0 unless this is Linux, and for a file with several names:
// adding or replacing another one changes that time too.
func ownChangeTime(info fs.FileInfo) int64 {
	if s := inode.Of(info); runtime.GOOS == "linux" && s.Links <= 1 {
		return s.Changed
	}
	return 0
}
