package deps

import (
	"path"

	"github.com/zeebo/xxh3"
)

// Writers knows which task has written each path. The zero value is empty. It keeps only hashes, because a run may have millions.
type Writers struct{ owners map[uint64]int32 }

// Values of owners besides the numbers of tasks.
const (
	sharedFile    = -1 - iota // a task has appended to it, or several have changed it
	transientFile             // a shared file that a task has also removed
	unowned                   // a directory above a committed output, or what a former task has written
)

// Add adds the paths that a task has written, and the outputs that Sheaf has committed for it. trace may be nil.
func (w *Writers) Add(task int, trace *Trace, committed []string) {
	if w.owners == nil {
		w.owners = map[uint64]int32{}
	}
	for _, name := range committed {
		w.owners[xxh3.HashString(name)] = int32(task)
		for dir := path.Dir(name); dir != path.Dir(dir) && !w.Has(dir); dir = path.Dir(dir) {
			w.owners[xxh3.HashString(dir)] = unowned
		}
	}
	if trace == nil {
		return
	}
	for _, a := range trace.Accesses {
		if !a.IsWritten() {
			continue
		}
		key := xxh3.HashString(a.Path)
		owner, known := w.owners[key]
		byOthers := known && owner != int32(task) && owner != unowned
		switch {
		case a.Use&Temporary != 0, byOthers && (a.Stamp.Kind == Absent || owner == transientFile):
			w.owners[key] = transientFile
		case a.Use&(Appended|Shared) != 0, byOthers:
			w.owners[key] = sharedFile
		default:
			w.owners[key] = int32(task)
		}
	}
}

// AddFormer adds a path that a task has written whose item has left the list. A task that replaces it now does not share it with that one.
func (w *Writers) AddFormer(name string) {
	if w.owners == nil {
		w.owners = map[uint64]int32{}
	}
	if !w.Has(name) {
		w.owners[xxh3.HashString(name)] = unowned
	}
}

// MarkShared marks the files of a trace that are shared, so that they stay so without the other writers. It reports whether any is new.
func (w *Writers) MarkShared(trace *Trace) (marked bool) {
	for i, a := range trace.Accesses {
		if a.IsWritten() && a.Use&(Appended|Shared|Temporary) == 0 && w.isShared(a.Path) {
			trace.Accesses[i].Use, marked = a.Use|Shared, true
		}
	}
	return marked
}

// IsClaimed reports whether a task has written a path that is not a former one.
func (w *Writers) IsClaimed(name string) bool {
	owner, known := w.owner(name)
	return known && owner != unowned
}

func (w *Writers) isShared(name string) bool {
	owner, known := w.owner(name)
	return known && (owner == sharedFile || owner == transientFile)
}

// Has reports whether a task has written a path.
func (w *Writers) Has(name string) bool {
	_, known := w.owners[xxh3.HashString(name)]
	return known
}

// owner returns the task whose output a path is, or one of the other values.
func (w *Writers) owner(name string) (owner int, known bool) {
	value, known := w.owners[xxh3.HashString(name)]
	return int(value), known
}
