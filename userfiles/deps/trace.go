package deps

import (
	"iter"
	"path"
	"slices"
	"strings"
)

// Use has the facts about what a task did with a path. Traces store these bits. The result of a system call is not known, so only Changed
// says that something was written.
type Use uint16

// The uses. A path without any was only probed.
const (
	Opened   Use = 1 << iota // for reading
	Executed                 // it counts even among the files of the operating system
	InPath                   // it was found by a search of PATH

	Updated   // opened for writing, with its content
	Appended  // opened to append to what was not the task's own
	Truncated // opened and emptied
	Created   // by a call that creates it if it is missing
	Removed   // by the last call that could change it
	Replaced  // another file was renamed to it

	Changed  // its size, times or inode were not the same at the end of the task
	Resident // a worker has written it before its first call, or keeps it open
	Shared   // other tasks are known to have changed it too

	// Used says that the task has read or moved the earlier content of a file that it has changed. Removing, overwriting and
	// appending are no use.
	Used
	Intact        // it has changed, but has the same bytes
	InEnvironment // it counts even in a cache: the task has read it there, or has executed a program of its environment
	Optional      // it need not exist: it is in a cache, or is one of several paths that the task's may stand for after a [Move]
	// MayWrite has the uses after which a path is stamped again at the end of the task.
	MayWrite = Updated | Appended | Truncated | Created | Removed | Replaced
)

// Access is a path that a task has used. [FindRole] says what follows from that.
type Access struct {
	// Path has no links above its last element. It is relative to the working directory if it is below that.
	Path string
	Use  Use
	// Stamp is the state at the first use, or at the end of the task if the path has changed.
	Stamp Stamp
	// Before is the state at the first use of a path that has changed. Mostly it has only attributes, and always if it was Used.
	Before Stamp
}

// IsWritten reports whether the task has changed the path, if only for a while.
func (a Access) IsWritten() bool { return a.Use&Changed != 0 || a.IsTemporary() }

// IsTemporary reports whether the task has created and removed the path. A worker does the latter with its own files when it exits.
func (a Access) IsTemporary() bool {
	return a.Use&(Created|Removed) == Created|Removed || a.Use&Resident != 0
}

// IsConsumed reports whether the task has used a file, and has left it gone or empty.
func (a Access) IsConsumed() bool {
	return a.Use&(Used|Intact) == Used && (!a.Stamp.Kind.IsFile() || a.Stamp.isEmpty())
}

// IsEdited reports whether the task has used a file, and has left other bytes in it.
func (a Access) IsEdited() bool { return a.Use&(Used|Intact) == Used && !a.IsConsumed() }

// IsFromNothing reports whether the task has written all of a file, without its earlier content.
func (a Access) IsFromNothing() bool {
	return a.Use&(Truncated|Replaced) != 0 && a.Use&(Used|Appended) == 0
}

// Written returns an access for a path that is known to be an output, although no tracer has seen it written.
func Written(path string, now Stamp) Access {
	return Access{Path: path, Use: Changed, Stamp: now, Before: Stamp{Kind: Unknown}}
}

// SetID is a digest of a set.
type SetID uint64

// Sets has the inputs that many tasks share, and the names in directories, each sorted by path. [Name] makes the Access of a name.
type Sets map[SetID][]Access

// Listing is a directory that a task has listed.
type Listing struct {
	Dir    string // like Access.Path
	Names  SetID
	Python bool // only Python has listed it, and searches it for modules
	// Extensions has those of the files there that the task has opened, other than modules. It is set only with Python.
	Extensions []string
	Optional   bool // as for a Use
}

// CallMark begins the path that a worker probes at the end of each call of a request. The values of the call's items follow, each after a
// slash, and with MarkSlash in the place of their own slashes.
const CallMark = "/proc/sheaf-call"

// MarkSlash stands for a slash within a value after CallMark.
const MarkSlash = "\x1f"

// StartMark is the path that a worker probes before its first call. What it has written until then is no output.
const StartMark = "/proc/sheaf-start"

// Trace has the files that a task has used.
type Trace struct {
	Accesses []Access // sorted by path
	Shared   []SetID  // further inputs
	Listings []Listing

	// Calls has the parts of a worker's request that it has ended with CallMark. The fields above then have only what follows them.
	Calls []*Trace

	// Sets has the sets that the receiver may not know yet. The others came with earlier traces of the same run.
	Sets Sets

	// Gap, unless it is "", says why the task may have used files that the trace does not have.
	Gap string
	// Minor says that the gap is worth no warning: the processes that were not recorded have executed no program.
	Minor bool
	// Aborted says that a task of the run was killed because of the gap, so that the command must not be traced again.
	Aborted bool

	// Host, unless it is "", names the machine that has the files, because another one keeps the trace.
	Host string
	// Connection, unless it is "", is the address of the first server that the task has reached by TCP. See sheaf.DefaultReuseMeta.
	Connection string
}

// IsEmpty reports whether nothing is known about the files of a task. t may be nil.
func (t *Trace) IsEmpty() bool { return t == nil || t.Gap != "" && len(t.Accesses)+len(t.Shared) == 0 }

// Warning returns the gap of a trace, unless it is minor.
func (t *Trace) Warning() string {
	if t.Minor {
		return ""
	}
	return t.Gap
}

// All returns the accesses of a trace, including those in the known sets that it shares.
func (t *Trace) All(sets Sets) iter.Seq[Access] {
	return func(yield func(Access) bool) {
		lists := [][]Access{t.Accesses}
		for _, id := range t.Shared {
			lists = append(lists, sets[id])
		}
		for _, list := range lists {
			for _, a := range list {
				if !yield(a) {
					return
				}
			}
		}
	}
}

// SetIDs returns all sets that a trace refers to.
func (t *Trace) SetIDs() []SetID {
	ids := slices.Clone(t.Shared)
	for _, l := range t.Listings {
		ids = append(ids, l.Names)
	}
	return ids
}

// SortAccesses sorts a list by path.
func SortAccesses(list []Access) {
	slices.SortFunc(list, func(a, b Access) int { return strings.Compare(a.Path, b.Path) })
}

// SearchAccesses returns the position that a path has, or would have, in a sorted list.
func SearchAccesses(list []Access, path string) (i int, found bool) {
	return slices.BinarySearchFunc(list, path, func(a Access, path string) int { return strings.Compare(a.Path, path) })
}

// IsModule reports whether Python can import a file with this name.
func IsModule(name string) bool {
	ext := path.Ext(name)
	return ext == ".py" || ext == ".pyc" || ext == ".so"
}

// Stem returns the name of a file without its directory and extensions.
func Stem(name string) string {
	base := path.Base(name)
	stem, _, _ := strings.Cut(base[1:], ".")
	return base[:1+len(stem)]
}
