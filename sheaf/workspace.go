package sheaf

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/toolpath"
)

// Workspace makes a task start in a private copy of a directory tree. The roots of up to three inputs are laid over each other: items
// hide shared files, and those hide the project's. New and changed files become the output whose path is [WorkingDir].
type Workspace struct {
	Project string `json:"project,omitempty"` // a broadcast input, of which each slot has a writable copy
	Shared  string `json:"shared,omitempty"`  // a broadcast input, of which each node has one read-only copy
	Items   string `json:"items,omitempty"`   // an input, of which a partition gets only Files and Stdin
	Dir     string `json:"dir,omitempty"`     // the working directory within the tree; relative and clean

	// These are templates of paths relative to the working directory. They are filled in for each item of a partition, and empty
	// values are skipped.
	Files []string `json:"files,omitempty"` // files and directories of Items
	Dirs  []string `json:"dirs,omitempty"`  // directories to create
	Stdin string   `json:"stdin,omitempty"` // a file of Items that is the standard input, and is not in the tree
}

// templates returns the strings that may have run-time references. w may be nil.
func (w *Workspace) templates() []string {
	if w == nil {
		return nil
	}
	return slices.Concat(w.Files, w.Dirs, []string{w.Stdin})
}

func (w *Workspace) mapStrings(path string, fn stringMapper) *Workspace {
	if w == nil {
		return nil
	}
	out := *w
	out.Files, out.Dirs, out.Stdin = slices.Clone(w.Files), slices.Clone(w.Dirs), fn(path+".stdin", taskString, w.Stdin)
	for i, s := range w.Files {
		out.Files[i] = fn(fmt.Sprintf("%s.files[%d]", path, i), taskString, s)
	}
	for i, s := range w.Dirs {
		out.Dirs[i] = fn(fmt.Sprintf("%s.dirs[%d]", path, i), taskString, s)
	}
	return &out
}

// WorkspaceChangesFile is the file in a workspace's output that has [WorkspaceChanges] as JSON. It exists only if there are any.
const WorkspaceChangesFile = ".sheaf-changes.json"

// WorkspaceChanges lists the changes to a workspace that an output cannot hold. Paths are relative to the root of the tree.
type WorkspaceChanges struct {
	Deleted      int             `json:"deleted,omitempty"`       // number of files
	FirstDeleted []byte          `json:"first_deleted,omitempty"` // path of one of them
	Dirs         [][]byte        `json:"dirs,omitempty"`          // new and empty
	Links        []WorkspaceLink `json:"links,omitempty"`         // new or changed

	Replaced [][]byte        `json:"replaced,omitempty"`  // files of the output that took the place of another, as with sed -i
	DirModes []WorkspaceMode `json:"dir_modes,omitempty"` // new directories that do not have the usual permissions
	Kept     [][]byte        `json:"kept,omitempty"`      // some of the paths that a worker wrote at its start; no output has them
	Special  []byte          `json:"special,omitempty"`   // one of the FIFOs and sockets that the task has left

	ChangedDirs []WorkspaceMode `json:"changed_dirs,omitempty"` // directories that existed, and have other permissions now
	Unreadable  []WorkspaceMode `json:"unreadable,omitempty"`   // files that are readable only for the sake of the output
	DirTimes    []WorkspaceMode `json:"dir_times,omitempty"`    // without Mode; only if there is a [WorkspaceModesFile]
	Journals    [][]byte        `json:"journals,omitempty"`     // deleted files that are the journal of a changed one; not in Deleted
	Above       []byte          `json:"above,omitempty"`        // one of the paths that the task has created above the root
	HardLink    []byte          `json:"hard_link,omitempty"`    // one of the new files that have another name too
}

// JournalSuffixes make the names of the files that databases such as SQLite and DuckDB keep beside their main file. A database is
// consistent only together with them.
var JournalSuffixes = []string{"-wal", "-shm", "-journal", ".wal"}

// JournalOf returns the path of the database whose journal would have a path, or "".
func JournalOf(path string) string {
	for _, suffix := range JournalSuffixes {
		if database, ok := strings.CutSuffix(path, suffix); ok {
			return database
		}
	}
	return ""
}

// WorkspaceModesFile is a file in the root of a workspace's project that has [WorkspaceModes] as JSON. Tasks do not see it.
const WorkspaceModesFile = ".sheaf-modes.json"

// WorkspaceModes has the attributes that an input cannot give to a workspace.
type WorkspaceModes struct {
	Umask uint32          `json:"umask"` // unlisted entries have the permissions 0666 or 0777 without it
	Paths []WorkspaceMode `json:"paths"`
}

// WorkspaceMode has the attributes of a file, directory or link.
type WorkspaceMode struct {
	Path     []byte `json:"path"`
	Mode     uint32 `json:"mode"`
	Modified int64  `json:"modified,omitempty"` // of a directory or link, in nanoseconds since 1970

	// Only in [WorkspaceModesFile]: Link makes Path a symbolic link with this target. With Item, that applies only to partitions that
	// get a file at Path, and have the target too.
	Link []byte `json:"link,omitempty"`
	Item bool   `json:"item,omitempty"`
}

// WorkspaceLink is a symbolic link. Its target is relative if it is within the tree.
type WorkspaceLink struct {
	Path   []byte `json:"path"`
	Target []byte `json:"target"`

	Modified int64 `json:"modified,omitempty"` // in nanoseconds since 1970; only if there is a [WorkspaceModesFile]
}

// IsCache reports whether a directory with this name is the cache of a tool. Caches are never part of a workspace's output.
// .cache is none of them: people keep files of their own there.
func IsCache(name string) bool { return toolpath.Cache.Has(name) }
