package returned

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/inode"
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
	files        *deliver.Dir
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
		files: deliver.New(deliver.Host, tree.Local(".")),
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
	for group := range deliver.Groups(files, func(f File) string { return f.destination }) {
		var err error
		if f := group[0]; f.isDir() {
			err = r.makeDir(f)
		} else {
			err = r.moveFiles(task, group)
		}
		if conflict, ok := errors.AsType[*deliver.ConflictError](err); ok {
			return explain(conflict, group)
		} else if err != nil {
			return fmt.Errorf("move %q into place: %w", group[0].Path, err)
		}
	}
	return nil
}

func (r *Receiver) makeDir(f File) error {
	if err := f.Place(r.tree.Local(f.Path)); err != nil {
		return err
	}
	r.onReturn(r.tree.Local(f.Path))
	return nil
}

// moveFiles moves a file or link, with the journals that its task has written or deleted.
func (r *Receiver) moveFiles(task Task, files []File) error {
	first := files[0]
	if first.writesThrough { // as in a task, that needs no permission for the directory, and does not change its time
		dir := filepath.Dir(r.tree.Local(first.destination))
		defer deliver.Unlock(dir)()
		if info, err := os.Stat(dir); err == nil {
			defer func() { _ = os.Chtimes(dir, time.Time{}, info.ModTime()) }() // only its owner can
		}
	}
	journals := r.otherJournals(task, files)
	changes := slices.Clone(journals)
	var notes []func()
	for _, f := range files {
		notes = append(notes, r.noteMove(task, f))
		if r.isInPlace(f) {
			continue
		}
		c, err := r.stage(f)
		if err != nil {
			return err
		}
		if f.Link != "" {
			defer os.Remove(c.Staged) // it is gone after the move
		}
		changes = append(changes, c)
	}
	if err := r.files.Check(changes...); err != nil {
		return err
	}
	if err := r.files.Apply(changes...); err != nil {
		return err
	}
	for _, c := range journals {
		if !c.Stays {
			r.onReturn(r.tree.Local(c.Name))
		}
	}
	for _, note := range notes {
		note()
	}
	return nil
}

// isInPlace reports whether a file needs no move: a new link would change the time of its directory, and two names may be one file.
func (r *Receiver) isInPlace(f File) bool {
	name := r.tree.Local(f.destination)
	return (f.Link != "" && f.Modified != 0 || f.seen == nil) && f.equals(name)
}

// stage returns the change for a file or link. As in a task, a file keeps its permissions unless the task has changed them.
func (r *Receiver) stage(f File) (c deliver.Change, err error) {
	name := r.tree.Local(f.destination)
	c = deliver.Change{Name: f.destination, Staged: f.Staged, Seen: f.seen}
	if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
		return c, err
	}
	if f.Link != "" {
		c.Staged, err = deliver.StageLink(f.Link, name)
		return c, err
	}
	if old, statErr := os.Stat(name); statErr == nil {
		mode := f.Mode
		if mode == r.tree.StartMode(f.Path, old) {
			mode = old.Mode().Perm()
		}
		err = os.Chmod(f.Staged, mode)
	}
	return c, err
}

// noteMove looks at what a file is about to replace, and returns the function that records its arrival.
func (r *Receiver) noteMove(task Task, f File) func() {
	t := r.tree
	name := t.Local(f.Path)
	_, sent := t.Entry(f.Path)
	isResult, author := !sent, task.Author
	if before, err := os.Lstat(name); err == nil {
		if sent {
			_, isResult = t.History.Find(f.Path, before)
		}
		if !t.History.HasWritten(author, f.Path, before) { // it may contain what others have written
			author = 0
		} else if !sent { // even the same content may be meant twice
			r.Notes.rewritten.Add(f.Path)
		}
	}
	if f.writesThrough && inode.Of(f.seen).Links > 1 {
		r.Notes.unlinked.Add(f.Path)
	}
	return func() {
		if f.Link != "" {
			deliver.SetLinkTime(t.Local(f.destination), f.Modified)
		}
		r.onReturn(t.Local(f.destination))
		o := origin{content: f.content(), partition: int32(task.Partition), isLink: f.Link != ""}
		r.origins[xxh3.HashString128(f.Path)] = o
		r.origins[xxh3.HashString128(f.destination)] = o
		if after, err := os.Lstat(name); err == nil && isResult {
			t.History.Add(f.Path, after, author)
		}
	}
}

// otherJournals returns the changes for the journals that a task was sent with the first of some files, and has deleted or left unchanged.
func (r *Receiver) otherJournals(task Task, files []File) (changes []deliver.Change) {
	for _, p := range r.tree.JournalsOf(files[0].Path) {
		name := r.tree.Resolve(p, true)
		_, sent := r.tree.Entry(p)
		if !sent || r.tree.Changed(p) || slices.ContainsFunc(files, func(f File) bool { return f.destination == name }) {
			continue
		}
		c := deliver.Change{Name: name, Stays: !slices.Contains(task.DeletedJournals, p)}
		c.Seen, _ = os.Lstat(r.tree.Local(p)) // it may be gone by now
		changes = append(changes, c)
	}
	return changes
}
