package returned

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/sheaf"
)

// taskCheck checks the files of one task, before any of them is moved.
type taskCheck struct {
	receiver *Receiver
	tree     *project.Tree
	author   project.Author
	own      map[string]bool   // the paths of Task.Own
	links    map[string]bool   // that the task returns
	written  map[string]string // the paths of its files, by their destinations
}

// Check returns the files of a partition that Move has to move, or an error if any of them must not be. A file is replaced only if the
// task has seen it, or if the same command has written all of it for the same items.
func (r *Receiver) Check(task Task, files []File) (moves []File, err error) {
	c := taskCheck{receiver: r, tree: r.tree, author: task.Author, own: map[string]bool{}, links: map[string]bool{},
		written: map[string]string{}}
	for _, p := range task.Own {
		c.own[p] = true
	}
	for _, f := range files {
		if f.Link != "" {
			c.links[f.Path] = true
		}
	}
	for _, f := range files {
		needsMove, err := c.check(&f)
		if err != nil {
			return nil, err
		}
		if needsMove {
			moves = append(moves, f)
		}
	}
	return moves, nil
}

func (c *taskCheck) check(f *File) (needsMove bool, err error) {
	parent, _ := c.tree.Entry(path.Dir(f.Path))
	if f.Link != "" && parent.Followed && parent.Mode.IsDir() { // as from ln -sfn
		const reason = "it has arrived as a directory, in which the task has created a link; send its target with -with"
		return false, &KeptError{path.Dir(f.Path), reason}
	}
	if allowed, err := c.receiver.checkParents(f.Path, c.links); !allowed {
		return false, err
	}
	if !f.isDir() {
		f.destination = c.tree.Resolve(f.Path, f.Link != "" || f.Replaced)
		if other, taken := c.written[f.destination]; taken {
			reason := fmt.Sprintf("the task has also written %q, which is the same file on this machine; "+
				"use only one of the two names", other)
			return false, &KeptError{f.Path, reason}
		}
		c.written[f.destination] = f.Path
		f.seen, _ = os.Lstat(c.tree.Local(f.destination)) // checkDestination reports an error
		f.writesThrough = f.Staged != "" && !f.Replaced && f.seen != nil && f.seen.Mode().IsRegular()
	}
	if needsMove, err = c.checkDestination(f); !needsMove || f.Staged == "" {
		return needsMove, err
	}
	return true, c.checkJournals(f.Path)
}

// saw reports whether the task has found a path in its directory.
func (c *taskCheck) saw(p string) bool {
	e, sent := c.tree.Entry(p)
	if !sent || e.Layer != project.Own {
		return sent
	}
	for !c.own[p] && !project.IsAncestor(p) {
		p = path.Dir(p)
	}
	return c.own[p]
}

// checkParents reports whether a path may be written, as far as its directories tell. links has those that its task returns.
func (r *Receiver) checkParents(p string, links map[string]bool) (allowed bool, err error) {
	allowed = project.LevelsUp(p) == 0
	for dir := path.Dir(p); ; dir = path.Dir(dir) {
		allowed = allowed || r.tree.AcceptsFilesIn(dir)
		if project.IsAncestor(dir) {
			break
		}
		if links[dir] || r.origins[xxh3.HashString128(dir)].isLink {
			return false, fmt.Errorf("the task returned %q, which is below a link that a task returned", p)
		}
		e, sent := r.tree.Entry(dir)
		if e.IsLink() {
			return false, &KeptError{dir, replacedLinkReason}
		}
		if _, known := r.behind[dir]; !known {
			r.behind[dir] = !sent && r.tree.StaysBehind(dir)
		}
		if r.behind[dir] {
			r.Notes.dropped.Add(dir)
			return false, nil
		}
	}
	if !allowed {
		return false, &KeptError{p, OutsideReason}
	}
	return true, nil
}

// checkDestination compares a file with what is at its path now.
func (c *taskCheck) checkDestination(f *File) (needsMove bool, err error) {
	r, name := c.receiver, c.tree.Local(f.Path)
	if earlier, taken := r.origins[xxh3.HashString128(cmp.Or(f.destination, f.Path))]; taken {
		if earlier.content != f.content() {
			return false, &ConflictError{Path: f.Path, Other: int(earlier.partition)}
		}
		r.Notes.merged.Add(f.Path)
		return false, nil
	}
	info, err := os.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if !f.isDir() && c.saw(f.Path) {
			r.Notes.restored.Add(f.Path)
		}
		return true, nil
	case errors.Is(err, syscall.ENOTDIR):
		return false, &KeptError{path.Dir(f.Path), "the task has made a directory in the place of a file; give it another name"}
	case err != nil:
		return false, err
	}

	target, _ := os.Stat(name) // nil for a broken link
	leadsToDir := target != nil && target.IsDir()
	sent, _ := c.tree.Entry(f.Path)
	switch {
	case f.isDir() && sent.IsLink():
		return false, &KeptError{f.Path, replacedLinkReason}
	case f.isDir() && leadsToDir:
		return false, nil
	case f.isDir(), info.IsDir(), leadsToDir && f.Link == "":
		return false, &KeptError{f.Path, "only one of it and the task's is a directory"}
	}
	return c.checkReplacement(f, info, target)
}

// checkReplacement checks a file or link that replaces another. info describes that one, and target what it leads to, if anything.
func (c *taskCheck) checkReplacement(f *File, info, target fs.FileInfo) (needsMove bool, err error) {
	t, name := c.tree, c.tree.Local(f.Path)
	var reason string
	switch {
	case t.IsStream(info):
		reason = "this command prints to it"
	case t.ChangedSinceStart(f.Path):
		reason = ChangedReason
	case !c.saw(f.Path) && !t.History.HasWritten(c.author, f.Path, info):
		if !f.equals(name) {
			return false, &KeptError{f.Path, unseenReason}
		}
		c.receiver.Notes.unseen.Add(f.Path)
		return false, nil
	case c.wroteToReadOnly(f, target):
		reason = "it is read-only, and the task has written to it; make it writable"
	}
	if reason != "" && !f.equals(name) {
		return false, &KeptError{f.Path, reason}
	}
	reason = c.receiver.whyOpen(f.destination)
	switch {
	case reason == "":
		return true, nil
	case target != nil && f.Mode == t.StartMode(f.Path, target) && f.equals(name): // nothing has to change
		return false, nil
	}
	return false, &KeptError{f.Path, reason}
}

// wroteToReadOnly reports whether the task has written to its copy of a file that the user cannot write to.
func (c *taskCheck) wroteToReadOnly(f *File, target fs.FileInfo) bool {
	wasWritten := f.Staged != "" && !f.Replaced
	if !wasWritten || target == nil || !target.Mode().IsRegular() {
		return false
	}
	madeWritable := c.saw(f.Path) && f.Mode.Perm() != c.tree.StartMode(f.Path, target).Perm()
	return !madeWritable && !project.CanOpen(c.tree.Local(f.Path), os.O_WRONLY)
}

// checkJournals returns an error if a returned file would not match its journals or its database on this machine, or those are open.
func (c *taskCheck) checkJournals(p string) error {
	t := c.tree
	if database := sheaf.JournalOf(p); database != "" && c.saw(database) {
		if strings.HasSuffix(p, "wal") && t.Changed(database) {
			return &KeptError{database, ChangedReason}
		}
		if err := c.receiver.checkClosed(database); err != nil {
			return err
		}
	}
	if !c.saw(p) {
		return nil
	}
	for _, journal := range t.JournalsOf(p) {
		switch {
		case !c.saw(journal):
			return &KeptError{p,
				fmt.Sprintf("its journal %q did not travel to this task; close the database, or send that with -with", journal)}
		case t.Changed(journal):
			return &KeptError{journal, ChangedReason}
		}
		if err := c.receiver.checkClosed(journal); err != nil {
			return err
		}
	}
	return nil
}

// checkClosed returns an error if a process of this machine may be writing to a file.
func (r *Receiver) checkClosed(p string) error {
	if reason := r.whyOpen(p); reason != "" {
		return &KeptError{p, reason}
	}
	return nil
}

// whyOpen returns the reason of a KeptError if the file at p may have a writer, or "". It does not follow a link.
func (r *Receiver) whyOpen(p string) string {
	if conflict, ok := errors.AsType[*deliver.ConflictError](r.files.CheckClosed(p)); ok {
		return describeConflict(conflict)
	}
	if info, err := os.Lstat(r.tree.Local(p)); err == nil && info.Mode().IsRegular() && r.tree.IsStream(info) {
		return openReason
	}
	return ""
}
