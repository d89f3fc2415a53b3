package deps

import (
	"iter"
	"path"
	"slices"
	"strings"
)

// Use says what a task did with a path. Traces store these bits.
type Use uint8

// The uses. A path without any was only probed.
const (
	Opened    Use = 1 << iota // for reading
	Executed                  // it counts even among the files of the operating system
	InPath                    // it was found by a search of PATH
	Written                   // created, changed or removed
	Appended                  // written, at first by appending
	Truncated                 // written, after it was emptied
	Temporary                 // written, and then removed
	Shared                    // written, and other tasks are known to have written it too
)

// Access is a path that a task has used.
type Access struct {
	// Path has no links above its last element. It is relative to the working directory if it is below that.
	Path string
	Use  Use
	// Stamp is the state at the first use, or at the end of the task if the path was written.
	Stamp Stamp
}

// IsWritten reports whether the task has changed the path. Otherwise it is an input.
func (a Access) IsWritten() bool { return a.Use&Written != 0 }

// SetID is a digest of a set.
type SetID uint64

// Sets has the inputs that many tasks share, and the names in directories, each sorted by path. An Access of a name has only a Path.
type Sets map[SetID][]Access

// Listing is a directory that a task has listed.
type Listing struct {
	Dir    string // like Access.Path
	Names  SetID
	Python bool // only Python has listed it, and searches it for modules
	// Extensions has those of the files there that the task has opened, other than modules. It is set only with Python.
	Extensions []string
}

// CallMark begins the path that a worker probes at the end of each call of a request. The names of the call's items follow, each after a
// slash.
const CallMark = "/proc/sheaf-call"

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

	// Gap, unless it is "", says why the task has no trace. Its lists of files are then empty.
	Gap string
	// Aborted says that a task of the run was killed because of the gap, so that the command must not be traced again.
	Aborted bool

	// Host, unless it is "", names the machine that has the files, because another one keeps the trace.
	Host string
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
