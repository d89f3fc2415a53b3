package deps

import (
	"path"

	"github.com/zeebo/xxh3"
)

// Writers knows which tasks have written each path. The zero value is empty. It keeps only hashes, because a run may have millions.
type Writers struct{ paths map[uint64]writer }

// writer is what is known about a path. It is Unchanged if a task has only created it, or if its writer is a former one.
type writer struct {
	task   int32 // if it is ChangedByOne
	change Change
	former bool
	due    bool // the former writer has had to run again, and no record of it is held

	altered bool // a writer has changed its bytes
	updated bool // a writer has not written it from nothing
}

func newWriter(task int, a Access) writer {
	return writer{task: int32(task), change: a.change(), altered: a.Use&Intact == 0, updated: !a.IsFromNothing()}
}

// isInputOf reports whether a shared file counts for a task that has read it: no task has changed its bytes, or it is a product of
// others, such as an index.
func (w writer) isInputOf(a Access) bool {
	switch {
	case a.Use&Opened == 0 || !a.Stamp.Kind.IsFile() || w.change != ChangedByMany:
		return false
	case a.IsWritten():
		return !w.altered && a.Use&Intact != 0 && a.Stamp.Kind == File // 0.10.0 has marked large files too
	}
	return !w.updated || !w.altered && a.Stamp.Kind == File // the stamp of a larger file has its time
}
func (w *Writers) find(name string) writer { return w.paths[xxh3.HashString(name)] }

func (w *Writers) set(name string, value writer) {
	if w.paths == nil {
		w.paths = map[uint64]writer{}
	}
	w.paths[xxh3.HashString(name)] = value
}

// Add adds the paths that a task has written, and the outputs that Sheaf has committed for it. trace may be nil.
func (w *Writers) Add(task int, trace *Trace, committed []string) {
	for _, name := range committed {
		w.set(name, writer{task: int32(task), change: ChangedByOne, altered: true})
		for dir := path.Dir(name); dir != path.Dir(dir) && !w.Has(dir); dir = path.Dir(dir) {
			w.set(dir, writer{})
		}
	}
	if trace == nil {
		return
	}
	for _, a := range trace.Accesses {
		if !a.IsWritten() {
			continue
		}
		old, now := w.find(a.Path), newWriter(task, a)
		byOthers := old.change > ChangedByOne || old.change == ChangedByOne && old.task != now.task
		switch {
		case !byOthers:
		case now.change == Unchanged:
			now = old
		case a.Stamp.Kind == Absent:
			now.change = Transient
		default:
			now.change = max(old.change, now.change, ChangedByMany)
		}
		now.altered, now.updated = now.altered || old.altered, now.updated || old.updated
		w.set(a.Path, now)
	}
}

// AddHeld is Add for a task that was due to run again. It shares no path with others, so call it after all those.
func (w *Writers) AddHeld(task int, trace *Trace, committed []string) {
	for _, name := range committed {
		if !w.IsClaimed(name) {
			w.Add(task, nil, []string{name})
		}
	}
	for i := 0; trace != nil && i < len(trace.Accesses); i++ {
		if a := trace.Accesses[i]; a.IsWritten() && !w.IsClaimed(a.Path) {
			w.set(a.Path, newWriter(task, a))
		}
	}
}

// AddFormer adds a path that a task has written which no longer counts. A task that replaces it now does not share it with that one. due
// says that the task has had to run again, so that it may still rewrite the path.
func (w *Writers) AddFormer(name string, due bool) {
	if !w.IsClaimed(name) {
		w.set(name, writer{former: true, due: due || w.find(name).due})
	}
}

// MarkShared marks the files of a trace that are shared, so that they stay so without the other writers. It reports whether any is new.
// wasAside says that the task was held or unlisted in the last run: an output that other tasks have removed since is still its own.
func (w *Writers) MarkShared(trace *Trace, wasAside bool) (marked bool) {
	for i, a := range trace.Accesses {
		if a.change() != ChangedByOne {
			continue
		}
		if all := w.find(a.Path).change; all == ChangedByMany || all == Transient && !wasAside {
			trace.Accesses[i].Use, marked = a.Use|Shared, true
		}
	}
	return marked
}

// Role returns the role of a path for a task.
func (w *Writers) Role(a Access, scope *Scope) Role { return FindRole(a, w.find(a.Path).change, scope) }

// IsClaimed reports whether a task has written a path that is not a former one.
func (w *Writers) IsClaimed(name string) bool {
	found, known := w.paths[xxh3.HashString(name)]
	return known && !found.former
}

// Has reports whether a task has written a path.
func (w *Writers) Has(name string) bool {
	_, known := w.paths[xxh3.HashString(name)]
	return known
}
