// Package workdir has the names by which clients, drivers and `agent run` know the workspace of a task.
package workdir

import (
	"strings"
	"time"
)

const (
	// Reference is the run-time reference to the absolute path of the working directory. Only tasks with a workspace have it.
	Reference = "execution.dir"
	// SlotReference is the run-time reference to a number from 1 that no other running task of the run has on the node.
	SlotReference = "execution.slot"
	// Name is a directory in the absolute path of every workspace, on a node and in a container.
	Name = "sheaf-work"
	// Mount is the root of the workspace in a container.
	Mount = "/run/" + Name
	// ReservedPrefix begins the names in a workspace that are not the user's, such as the directory of {out}.
	ReservedPrefix = ".sheaf-"
)

// OutName stands for -o in the working directory of a task on copies. The hidden directories in -o begin with the same name.
const OutName = ReservedPrefix + "out"

// KeptDir has the user's files that Sheaf would otherwise have destroyed. With KeptPrefix, earlier releases take no items from it either.
const KeptDir = KeptPrefix + "files"

// These begin the names of the directories with files that may be only copies.
const (
	ReplacedPrefix = ReservedPrefix + "replaced-" // of releases up to 0.10.0
	KeptPrefix     = ReservedPrefix + "kept-"     // of those too, and of KeptDir
	failedPrefix   = ReservedPrefix + "failed-"   // the files of failed tasks, on request
)

// FailedName returns the name of the directory for the failed tasks of a command.
func FailedName(t time.Time) string { return failedPrefix + t.Format("20060102-150405") }

// IsAside reports whether a name is that of such a directory.
func IsAside(name string) bool {
	return strings.HasPrefix(name, ReplacedPrefix) || strings.HasPrefix(name, KeptPrefix) || strings.HasPrefix(name, failedPrefix)
}

// StateDir has the records of -portable. It is in -o, or else in the working directory.
const StateDir = ReservedPrefix + "state"

// LockPrefix begins the name of a lock beside the file that it protects.
const LockPrefix = ReservedPrefix + "lock-"

// IsSkipped reports whether globs and lists leave out a directory or a lock with a name.
func IsSkipped(name string) bool {
	return name == StateDir || IsAside(name) || strings.HasPrefix(name, LockPrefix)
}
