package returned

import (
	"fmt"

	"github.com/sheaf-run/agent/internal/deliver"
)

// ConflictError means that two partitions have returned different content for one path.
type ConflictError struct {
	Path  string
	Other int // the partition that returned it first
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("two tasks return different content for %q", e.Path)
}

// KeptError means that a returned file would destroy something that its task has not seen.
type KeptError struct{ Path, Reason string }

func (e *KeptError) Error() string { return fmt.Sprintf("%q was not replaced: %s", e.Path, e.Reason) }

// Reasons of a KeptError.
const (
	ChangedReason = "it has changed since the run was submitted"
	OutsideReason = "it is outside the working directory, and the command names nothing there; name the directory with -with"
	TakenReason   = "another file has just taken this name; if the file system ignores case, use names that differ in more than that"

	replacedLinkReason = "the task has made a directory in the place of a link; remove the link first"
	unseenReason       = "it did not travel to this task, which began it anew; send it with -with, or remove it"
	openReason         = "a process on this machine has it open for writing, and would lose what it writes; close it first, " +
		"or let tasks write to another file"
)

func describeConflict(e *deliver.ConflictError) string {
	switch {
	case e.Index != "":
		return fmt.Sprintf("%q shows that the database may be open; close it, or remove that file if no process has it open", e.Index)
	case e.Reason == deliver.Open:
		return openReason
	}
	return ChangedReason
}

// explain returns the error for a conflict that has arisen since some files were checked.
func explain(e *deliver.ConflictError, files []File) error {
	for _, f := range files {
		if f.destination == e.Name && f.seen == nil {
			return &KeptError{f.Path, TakenReason}
		}
	}
	return &KeptError{e.Name, describeConflict(e)}
}
