package project

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/command/userfile"
)

// Returned is a file, link or empty directory that a task has created or changed.
type Returned struct {
	Path   string
	Staged string // the downloaded file; "" for links and directories
	SHA256 string // of the file
	Mode   fs.FileMode
	Link   string

	Modified int64 // of the link, in nanoseconds since 1970; 0 is now

	Replaced bool // the task has put it in the place of the file that it found, instead of writing to that

	destination string // Path with the links of this machine resolved; Check sets it
	isNew       bool   // Check has found nothing at Path
}

// Task is the partition that returns files.
type Task struct {
	Partition int
	Author    Author
	Own       []string // the paths that it has requested

	DeletedJournals []string // of the databases that it has changed
}

// saw reports whether a task has found a path in its directory. own has the paths of Task.Own.
func (t *Tree) saw(own map[string]bool, p string) bool {
	e, sent := t.entries[p]
	if !sent || e.layer != Own {
		return sent
	}
	for !own[p] && !isAncestor(p) {
		p = path.Dir(p)
	}
	return own[p]
}

func (r Returned) isDir() bool { return r.Staged == "" && r.Link == "" }

// ConflictError means that two partitions have returned different content for one path.
type ConflictError struct {
	Path  string
	Other int // the partition that returned it first
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("two tasks return different content for %q", e.Path)
}

// ChangedReason is the reason of a KeptError for a file that the user has changed.
const ChangedReason = "it has changed since the run was submitted"

// OutsideReason is the reason of a KeptError for a path that tasks may not return.
const OutsideReason = "it is outside the working directory, and the command names nothing there; name the directory with -with"

// TakenReason is the reason of a KeptError for a path that was free when the files of its task were checked.
const TakenReason = "another file has just taken this name; if the file system ignores case, use names that differ in more than that"

const replacedLinkReason = "the task has made a directory in the place of a link; remove the link first"

// KeptError means that a returned file would destroy something that its task has not seen.
type KeptError struct{ Path, Reason string }

func (e *KeptError) Error() string { return fmt.Sprintf("%q was not replaced: %s", e.Path, e.Reason) }

// origin is the partition that has returned a path, and a hash of the content.
type origin struct {
	content   uint64
	partition int32
	isLink    bool
}

// Receiver moves returned files into place. Its methods must not be called concurrently.
type Receiver struct {
	tree                             *Tree
	origins                          map[xxh3.Uint128]origin // by the hash of the path
	toolDirs                         map[string]bool         // whether a directory stayed behind as a whole, because of its kind
	dropped, merged, unseen, special examples
	rewritten, restored              examples
	linked, unlinked                 examples
	kept                             map[string]bool

	sharedBySize map[int64][]string     // the writable files that tasks get read-only; nil before the first use
	lockedDirs   map[string]fs.FileMode // the permissions that Finish takes from the owner, by name
	dirTimes     map[string]time.Time   // see SetDirTime
	writers      writers
}

// NewReceiver returns the receiver of the files that the tasks of a complete tree return.
func (t *Tree) NewReceiver() *Receiver {
	r := &Receiver{tree: t, origins: map[xxh3.Uint128]origin{}, toolDirs: map[string]bool{},
		kept: map[string]bool{}, lockedDirs: map[string]fs.FileMode{}, dirTimes: map[string]time.Time{}}
	for p := range t.entries {
		for dir := path.Dir(p); !isAncestor(dir); dir = path.Dir(dir) {
			if _, known := r.toolDirs[dir]; known {
				break
			}
			r.toolDirs[dir] = false
		}
	}
	return r
}

// Check returns the files of a partition that Move has to move, or an error if any of them must not be. A file is replaced only if the
// task has seen it, or if the same command has written all of it for the same items.
func (r *Receiver) Check(task Task, files []Returned) (moves []Returned, err error) {
	links, own := map[string]bool{}, map[string]bool{}
	for _, p := range task.Own {
		own[p] = true
	}
	for _, f := range files {
		if f.Link != "" {
			links[f.Path] = true
		}
	}
	writers := map[string]string{} // by destination
	for _, f := range files {
		if dir := r.tree.entries[path.Dir(f.Path)]; f.Link != "" && dir.followed && dir.mode.IsDir() { // as from ln -sfn
			return nil, &KeptError{path.Dir(f.Path), "it has arrived as a directory, in which the task has created a link; " +
				"send its target with -with"}
		}
		keep, err := r.checkParents(f.Path, links)
		if keep && err == nil && !f.isDir() {
			f.destination = r.tree.destination(f)
			if other, taken := writers[f.destination]; taken {
				return nil, &KeptError{f.Path, fmt.Sprintf("the task has also written %q, which is the same file on this machine; "+
					"use only one of the two names", other)}
			}
			writers[f.destination] = f.Path
		}
		if keep && err == nil {
			keep, err = r.check(&f, task.Author, r.tree.saw(own, f.Path))
		}
		if keep && err == nil && f.Staged != "" {
			err = r.checkJournals(f.Path, own)
		}
		if err != nil {
			return nil, err
		}
		if keep {
			moves = append(moves, f)
		}
	}
	return moves, nil
}

// checkParents reports whether a path may be written, as far as its directories tell.
func (r *Receiver) checkParents(p string, links map[string]bool) (bool, error) {
	t := r.tree
	allowed := levelsUp(p) == 0
	for dir := path.Dir(p); ; dir = path.Dir(dir) {
		allowed = allowed || t.outside[dir]
		if isAncestor(dir) {
			break
		}
		if links[dir] || r.origins[xxh3.HashString128(dir)].isLink {
			return false, fmt.Errorf("the task returned %q, which is below a link that a task returned", p)
		}
		if t.entries[dir].isLink() {
			return false, &KeptError{dir, replacedLinkReason}
		}
		if _, known := r.toolDirs[dir]; !known {
			_, sent := t.entries[dir]
			info, err := os.Stat(t.local(dir))
			r.toolDirs[dir] = !sent && err == nil && (isToolDir(t.local(dir)) || isSecret(t.local(dir), info))
		}
		if r.toolDirs[dir] {
			r.dropped.add(dir)
			return false, nil
		}
	}
	if !allowed {
		return false, &KeptError{p, OutsideReason}
	}
	return true, nil
}

func (r *Receiver) check(f *Returned, author Author, seen bool) (move bool, err error) {
	t := r.tree
	if earlier, ok := r.origins[xxh3.HashString128(cmp.Or(f.destination, f.Path))]; ok {
		if earlier.content != f.content() {
			return false, &ConflictError{Path: f.Path, Other: int(earlier.partition)}
		}
		r.merged.add(f.Path)
		return false, nil
	}
	info, err := os.Lstat(t.local(f.Path))
	f.isNew = errors.Is(err, fs.ErrNotExist)
	if f.isNew {
		if seen && !f.isDir() {
			r.restored.add(f.Path)
		}
		return true, nil
	} else if errors.Is(err, syscall.ENOTDIR) {
		return false, &KeptError{path.Dir(f.Path), "the task has made a directory in the place of a file; give it another name"}
	} else if err != nil {
		return false, err
	}
	if f.isDir() && t.entries[f.Path].isLink() {
		return false, &KeptError{f.Path, replacedLinkReason}
	}
	target, err := os.Stat(t.local(f.Path))
	if isDir := err == nil && target.IsDir(); f.isDir() && isDir {
		return false, nil
	} else if f.isDir() || info.IsDir() || isDir && f.Link == "" {
		return false, &KeptError{f.Path, "only one of it and the task's is a directory"}
	}
	reason := ""
	switch {
	case t.isStream(info):
		reason = "this command prints to it"
	case t.ChangedSinceStart(f.Path):
		reason = ChangedReason
	case !seen && !t.history.hasWritten(author, f.Path, info):
		reason = "it did not travel to this task, which began it anew; send it with -with, or remove it"
		if f.equals(t.local(f.Path)) {
			r.unseen.add(f.Path)
			return false, nil
		}
		return false, &KeptError{f.Path, reason}
	case f.Staged != "" && !f.Replaced && err == nil && target.Mode().IsRegular() && !canOpen(t.local(f.Path), os.O_WRONLY) &&
		(!seen || f.Mode.Perm() == t.startMode(f.Path, target).Perm()): // otherwise the task may have made it writable
		reason = "it is read-only, and the task has written to it; make it writable"
	}
	if reason != "" && !f.equals(t.local(f.Path)) {
		return false, &KeptError{f.Path, reason}
	}
	reason = r.whyOpen(f.destination)
	if reason == "" {
		return true, nil
	}
	if err == nil && f.Mode == t.startMode(f.Path, target) && f.equals(t.local(f.Path)) {
		return false, nil
	}
	return false, &KeptError{f.Path, reason}
}

// ChangedSinceStart reports whether a file exists, and was written on this machine since the tree was created.
func (t *Tree) ChangedSinceStart(name string) bool {
	p := t.path(name)
	info, err := os.Stat(t.local(p))
	if err != nil || info.IsDir() {
		return false
	}
	if e, sent := t.entries[p]; sent && e.mode.IsRegular() {
		return t.Changed(p)
	}
	return changeTime(info).After(t.started)
}

func (r Returned) content() uint64 { return xxh3.HashString(r.SHA256 + "\x00" + r.Link) }

// equals reports whether a file of this machine has the returned content.
func (r Returned) equals(name string) bool {
	if r.Link != "" {
		target, _ := os.Readlink(name) // "" for other files
		return target == r.Link
	}
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // only read
	hash := sha256.New()
	_, err = io.Copy(hash, f)
	return err == nil && hex.EncodeToString(hash.Sum(nil)) == r.SHA256
}

// Move moves the files that Check has returned into place.
func (r *Receiver) Move(task Task, files []Returned) error {
	t := r.tree
	for _, f := range files {
		name := t.local(f.Path)
		before, err := os.Lstat(name)
		_, sent := t.entries[f.Path]
		existed, isResult, author := err == nil, !sent, task.Author
		if f.isNew && existed && !f.isDir() && !f.equals(name) {
			return &KeptError{f.Path, TakenReason}
		}
		if sent && existed {
			_, isResult = t.history.find(f.Path, before)
		}
		if existed && !f.isDir() {
			if !t.history.hasWritten(author, f.Path, before) { // it may contain what others have written
				author = 0
			} else if !sent { // even the same content may be meant twice
				r.rewritten.add(f.Path)
			}
		}
		written := t.local(cmp.Or(f.destination, f.Path))
		if old, err := os.Lstat(written); err == nil && f.Staged != "" && !f.Replaced && userfile.Links(old) > 1 {
			r.unlinked.add(f.Path)
		}
		if err := t.replace(f); err != nil {
			return fmt.Errorf("move %q into place: %w", f.Path, err)
		}
		t.OnReturn(written)
		if f.isDir() {
			continue
		}
		o := origin{content: f.content(), partition: int32(task.Partition), isLink: f.Link != ""}
		r.origins[xxh3.HashString128(f.Path)], r.origins[xxh3.HashString128(f.destination)] = o, o
		if after, err := os.Lstat(name); err == nil && isResult {
			t.history.add(f.Path, after, author)
		}
		if err := r.removeJournals(task, f.Path); err != nil { // before another move can fail
			return err
		}
	}
	return nil
}

// replace is Place for a path that may exist. As in a task, a file keeps its permissions, and is written through a link unless the task
// has replaced that.
func (t *Tree) replace(r Returned) error {
	name := t.local(r.Path)
	if r.Link != "" && r.Modified != 0 && r.equals(name) { // a new link would change the time of its directory
		_ = setLinkTime(name, r.Modified) // as in Place
		return nil
	}
	if r.Link != "" { // the old file stays if no link can be created
		temporary := filepath.Join(filepath.Dir(name), outdir.StagingPrefix+rand.Text())
		defer func() { _ = os.Remove(temporary) }() // it is gone after the rename
		if err := r.Place(temporary); err != nil {
			return err
		}
		return os.Rename(temporary, name)
	}
	old, err := os.Stat(name)
	if r.Staged == "" || err != nil {
		return r.Place(name)
	}
	if !r.Replaced {
		if name, err = filepath.EvalSymlinks(name); err != nil {
			return err
		}
		defer openParent(name)()
	}
	mode := r.Mode
	if mode == t.startMode(r.Path, old) {
		mode = old.Mode().Perm()
	}
	if err := os.Chmod(r.Staged, mode); err != nil {
		return err
	}
	return r.Place(name)
}

// startMode returns the permissions that a task's file has unless the task changes them. local is the file of this machine.
func (t *Tree) startMode(p string, local fs.FileInfo) fs.FileMode {
	switch e, sent := t.entries[p]; {
	case !sent:
		return t.usualMode(0)
	case e.isLink():
		return remoteMode(local.Mode())
	case e.layer == Shared:
		return t.usualMode(e.mode)
	default:
		return remoteMode(e.mode)
	}
}

// Place creates the file, link or directory under a name of this machine.
func (r Returned) Place(name string) error {
	if r.isDir() {
		// The owner needs access to move files there.
		return errors.Join(os.MkdirAll(filepath.Dir(name), 0o777), os.MkdirAll(name, cmp.Or(r.Mode, 0o777)|0o700))
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
		return err
	}
	if r.Link != "" {
		if err := os.Symlink(r.Link, name); err != nil || r.Modified == 0 {
			return err
		}
		_ = setLinkTime(name, r.Modified) // not every file system has one
		return nil
	}
	err := os.Rename(r.Staged, name)
	if errors.Is(err, syscall.EXDEV) {
		return copyAcross(r.Staged, name)
	}
	return err
}

// copyAcross replaces a file by one of another file system. The copy appears only once it is complete.
func copyAcross(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // only read
	info, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := os.CreateTemp(filepath.Dir(to), outdir.StagingPrefix)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(out.Name()) }() // it is gone after the rename
	_, err = io.Copy(out, in)
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	// Some shares let only their owner set these.
	_ = os.Chmod(out.Name(), info.Mode())
	_ = os.Chtimes(out.Name(), info.ModTime(), info.ModTime())
	return os.Rename(out.Name(), to)
}

// NoteKept notes a file or an empty directory that a worker has created at its start.
func (r *Receiver) NoteKept(p string) {
	if len(r.kept) < maxIgnoredEntries {
		r.kept[p] = true
	}
}

// NoteHardLink notes a hard link that a task has made.
func (r *Receiver) NoteHardLink(p string) { r.linked.add(p) }

// NoteSpecial notes a FIFO or a socket that a task has left.
func (r *Receiver) NoteSpecial(p string) { r.special.add(p) }

// Warnings describes the files that were not moved into place although their partitions have succeeded, or that were replaced unseen.
func (r *Receiver) Warnings() []string {
	list := r.merged.appendTo(nil, "several tasks returned the same content for %s, and you have it once\n"+
		"no task sees what another one appends: print to stdout, or write one file for each item")
	list = r.unseen.appendTo(list, "tasks did not see %s, and returned the content that you already have\n"+
		"if they append to these files, send them with -with PATH")
	list = r.rewritten.appendTo(list, "tasks did not see their earlier results, and wrote them anew: %s; to continue, add -with PATH")
	list = r.unlinked.appendTo(list, "tasks wrote to files with hard links, whose other names keep the old content: %s")
	list = r.linked.appendTo(list, "hard links that tasks made come back as separate files: %s")
	list = r.restored.appendTo(list, "tasks returned files that you have deleted or renamed since the submission: %s")
	list = r.special.appendTo(list, "sockets and pipes that tasks created do not come back: %s")
	return r.dropped.appendTo(list, "what tasks wrote to %s did not come back, because they did not see these directories")
}

// KeptWarnings describes the files of NoteKept.
func (r *Receiver) KeptWarnings() []string {
	var kept examples
	for _, p := range slices.Sorted(maps.Keys(r.kept)) {
		if info, err := os.Stat(r.tree.local(p)); err != nil || !info.IsDir() { // another task may have returned files there
			kept.add(p)
		}
	}
	return kept.appendTo(nil, "what a worker wrote before it was ready does not come back, such as %s\n"+
		"write results to {out} or to a new file for each item, and logs to stderr")
}
