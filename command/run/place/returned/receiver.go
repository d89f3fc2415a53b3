package returned

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/move"
	"github.com/sheaf-run/agent/userfiles/openfiles"
)

// Receiver moves returned files into place. Its methods must not be called concurrently.
type Receiver struct {
	// Notes has the changes of tasks that have not come back as they were.
	Notes Notes
	// Dirs sets the attributes of directories.
	Dirs Dirs

	tree     *project.Tree
	onReturn func(name string)

	origins      map[xxh3.Uint128]origin // by the hash of the path
	behind       map[string]bool         // whether a directory stayed behind as a whole, because of its kind
	sharedBySize map[int64][]string      // the writable files that tasks get read-only; nil before the first use
	writers      openfiles.Writers
}

// origin is the partition that has returned a path, and a hash of the content.
type origin struct {
	content   uint64
	partition int32
	isLink    bool
}

// NewReceiver returns the receiver for the tasks of a complete tree. It calls onReturn when it has replaced or deleted a file.
func NewReceiver(tree *project.Tree, onReturn func(name string)) *Receiver {
	r := &Receiver{
		Notes: Notes{kept: map[string]bool{}},
		Dirs:  Dirs{locked: map[string]fs.FileMode{}, times: map[string]time.Time{}},
		tree:  tree, onReturn: onReturn, origins: map[xxh3.Uint128]origin{}, behind: map[string]bool{},
	}
	for p := range tree.Entries() {
		for dir := path.Dir(p); !project.IsAncestor(dir); dir = path.Dir(dir) {
			if _, known := r.behind[dir]; known {
				break
			}
			r.behind[dir] = false
		}
	}
	return r
}

// NoteResult notes a file that a task has returned through {out}.
func (r *Receiver) NoteResult(name string) {
	r.onReturn(name)
	if info, err := os.Lstat(name); err == nil && !info.IsDir() {
		r.tree.History.Add(r.tree.PathOf(name), info, 0)
	}
}

// Move moves the files that Check has returned into place.
func (r *Receiver) Move(task Task, files []File) error {
	for _, f := range files {
		if err := r.moveFile(task, f); err != nil {
			return err
		}
	}
	return nil
}

func (r *Receiver) moveFile(task Task, f File) error {
	t := r.tree
	name, written := t.Local(f.Path), t.Local(cmp.Or(f.destination, f.Path))
	_, sent := t.Entry(f.Path)
	isResult, author := !sent, task.Author
	if before, err := os.Lstat(name); err == nil && !f.isDir() {
		if f.isNew && !f.equals(name) {
			return &KeptError{f.Path, TakenReason}
		}
		if sent {
			_, isResult = t.History.Find(f.Path, before)
		}
		if !t.History.HasWritten(author, f.Path, before) { // it may contain what others have written
			author = 0
		} else if !sent { // even the same content may be meant twice
			r.Notes.rewritten.Add(f.Path)
		}
	}
	if f.Staged != "" && !f.Replaced && hasOtherNames(written) {
		r.Notes.unlinked.Add(f.Path)
	}
	if err := r.replace(f); err != nil {
		return fmt.Errorf("move %q into place: %w", f.Path, err)
	}
	r.onReturn(written)
	if f.isDir() {
		return nil
	}
	o := origin{content: f.content(), partition: int32(task.Partition), isLink: f.Link != ""}
	r.origins[xxh3.HashString128(f.Path)] = o
	r.origins[xxh3.HashString128(f.destination)] = o
	if after, err := os.Lstat(name); err == nil && isResult {
		t.History.Add(f.Path, after, author)
	}
	return r.removeJournals(task, f.Path) // before another move can fail
}

func hasOtherNames(name string) bool {
	info, err := os.Lstat(name)
	return err == nil && inode.Of(info).Links > 1
}

// replace is Place for a path that may exist. As in a task, a file keeps its permissions, and is written through a link unless the task
// has replaced that.
func (r *Receiver) replace(f File) error {
	name := r.tree.Local(f.Path)
	old, err := os.Stat(name)
	if f.Staged == "" || err != nil {
		return f.Place(name)
	}
	if !f.Replaced {
		if name, err = filepath.EvalSymlinks(name); err != nil {
			return err
		}
		// A write needs no permission for the directory, and does not change its time.
		dir := filepath.Dir(name)
		defer move.Unlock(dir)()
		if info, err := os.Stat(dir); err == nil {
			defer func() { _ = os.Chtimes(dir, time.Time{}, info.ModTime()) }() // only its owner can
		}
	}
	mode := f.Mode
	if mode == r.tree.StartMode(f.Path, old) {
		mode = old.Mode().Perm()
	}
	if err := os.Chmod(f.Staged, mode); err != nil {
		return err
	}
	return f.Place(name)
}

// removeJournals removes the journals of a moved database that its task has deleted.
func (r *Receiver) removeJournals(task Task, database string) error {
	for _, p := range task.DeletedJournals {
		_, sent := r.tree.Entry(p)
		if !sent || sheaf.JournalOf(p) != database || r.tree.Changed(p) {
			continue
		}
		if err := os.Remove(r.tree.Local(p)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the old journal of a returned database: %w", err)
		}
		r.onReturn(r.tree.Local(p))
	}
	return nil
}
