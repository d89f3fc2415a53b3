package copies

import (
	"strings"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// noteUnreturned notes the changes of a task that cannot come back as they were.
func (r *receiver) noteUnreturned(changes *sheaf.WorkspaceChanges) {
	tree := r.layout.tree
	if deleted, err := tree.Path(string(changes.FirstDeleted)); err == nil && len(changes.FirstDeleted) > 0 {
		// Only the first task of a worker counts what that deleted at its start, and it may have failed.
		r.deleted[deleted] = max(r.deleted[deleted], changes.Deleted)
		r.oneDelete = deleted
	}
	for _, name := range changes.Kept {
		if p, err := tree.Path(string(name)); err == nil {
			r.files.Notes.AddKept(p)
		}
	}
	if p, err := tree.Path(string(changes.Special)); err == nil {
		r.files.Notes.Special.Add(strings.Replace(p, r.layout.remoteOut, "{out}", 1))
	}
	if p, err := tree.Path(string(changes.HardLink)); err == nil {
		r.files.Notes.HardLinks.Add(strings.Replace(p, r.layout.remoteOut, "{out}", 1))
	}
}

// finish sets the permissions of directories, which had to stay writable until now, and reports those changes.
func (r *receiver) finish(ui *output.UI) {
	if err := r.files.Dirs.Finish(); err != nil {
		ui.Warnf("directories did not get the permissions that tasks gave them: %v", err)
	}
	ui.Warn(r.files.Warnings()...)
	if r.nearPiece {
		ui.Warnf("the command wrote files next to its temporary pieces, in %s\nadd -o DIR, and name the output with {out}", piecesDir)
	}
	if len(r.deleted) == 0 {
		return
	}
	count := 0
	for _, n := range r.deleted {
		count += n
	}
	ui.Warnf("deletions do not come back: tasks deleted %s that you still have, such as %q",
		phrase.Count(max(count, 1), "file"), r.oneDelete)
}
