package trace

import (
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/deps"
)

// maxCalls bounds the calls of one request.
const maxCalls = 1 << 20

// memory has what a worker has read so far, and may have kept. It is a few sets, each smaller than the one before, so that a request costs
// only its own paths.
type memory struct {
	kept  map[string]deps.Access // the latest of each path
	sets  []*set
	calls []part // of the present request
}

// add adds inputs.
func (m *memory) add(inputs []deps.Access) {
	var added []deps.Access
	for _, a := range inputs {
		if old, known := m.kept[a.Path]; !known || a.Use&^old.Use != 0 || !old.Stamp.Equal(a.Stamp) {
			a.Use |= old.Use
			m.kept[a.Path], added = a, append(added, a)
		}
	}
	if len(added) == 0 {
		return
	}
	n := len(m.sets)
	for ; n > 0 && len(m.sets[n-1].files) <= len(added); n-- {
		added = append(added, m.sets[n-1].files...)
	}
	deps.SortAccesses(added)
	m.sets = append(m.sets[:n:n], newSet(added)) // earlier parts have the old list
}

// handleMark reports whether a probed path is deps.StartMark or begins with deps.CallMark. After the latter, it records the next call.
func (r *recorder) handleMark(path string) bool {
	if path == deps.StartMark {
		for _, e := range r.entries {
			e.atStart = e.mayWrite
		}
		return true
	}
	items, isMark := strings.CutPrefix(path, deps.CallMark)
	if isMark && (r.memory == nil || len(r.memory.calls) < maxCalls) {
		call := r.cut(r.classifyAll(), strings.Split(items, "/"))
		r.memory.calls = append(r.memory.calls, call)
	}
	return isMark
}

// cut ends a worker's request or call, and prepares the recorder for the next one. That depends on all that the worker has read, except
// for the files that are named after the items so far.
func (r *recorder) cut(accesses map[string]deps.Access, items []string) part {
	isFirst := r.memory == nil
	var open map[string]bool
	if isFirst {
		open = r.openFiles()
		r.memory = &memory{kept: map[string]deps.Access{}}
	}
	stems := map[string]bool{}
	for _, item := range items {
		stems[deps.Stem(item)] = true
	}
	p := part{gap: r.gap, listings: r.describeListings()}
	var inputs []deps.Access
	watched := map[string]*entry{}
	for path, a := range accesses {
		e, isOwn := r.entries[path], stems[deps.Stem(path)]
		// What the worker has made for itself is no output of an item. It often removes that when it exits.
		if a.IsWritten() && a.Use&deps.Appended == 0 && !isOwn && (e.atStart || open[path]) {
			a.Use |= deps.Temporary
		}
		switch {
		case a.IsWritten(), isOwn && !e.untouched:
			p.accesses = append(p.accesses, a)
		case !e.untouched:
			inputs = append(inputs, a)
		}
		// A worker in place may keep a log or a database open from its start. After a second request has written it, it is shared.
		isWritable := e.mayWrite && a.Stamp.Kind == deps.File && a.Use&deps.Appended == 0
		mayStayOpen := isFirst && isWritable && !isOwn && r.kind != OnCopies
		if mayStayOpen || e.watched && !a.IsWritten() {
			watched[path] = &entry{first: a.Stamp, mayWrite: true, watched: true, untouched: true}
		}
	}
	r.memory.add(inputs)
	p.sets = slices.Clip(r.memory.sets)
	for dir := range r.listings {
		if stems[deps.Stem(dir)] {
			delete(r.listings, dir)
		}
	}
	r.reset(watched)
	return p
}
