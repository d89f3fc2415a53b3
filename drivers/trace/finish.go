package trace

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/deps"
)

// MaxBytes bounds an encoded trace, which travels in one message.
const MaxBytes = 4 << 20

// finish returns the result of the task, and the recorder for the next one.
func (r *recorder) finish(e Ending) (Result, *recorder) {
	accesses := make(map[string]deps.Access, len(r.entries))
	for path, entry := range r.entries {
		if a, counts := r.classify(path, entry); counts {
			accesses[path] = a
		}
	}
	next := newRecorder(r.context)
	if e.Continues {
		next.inherit(r, accesses, e.Items)
	}
	result := Result{AbortCause: r.abortCause}
	if gap := cmp.Or(r.abortCause, r.gap); gap != "" {
		result.Trace, result.Changed = (&deps.Trace{Gap: gap, Aborted: r.abortCause != ""}).Encode(), r.findUnrepeatable(accesses, e.Items)
	} else if result.Trace = r.buildTrace(accesses, e.Succeeded).Encode(); len(result.Trace) > MaxBytes {
		result.Trace = (&deps.Trace{Gap: "its trace is larger than 4 MiB"}).Encode()
	}
	return result, next
}

// classify decides whether a path is an input, an output or a temporary file.
func (r *recorder) classify(path string, e *entry) (a deps.Access, counts bool) {
	a = deps.Access{Path: r.relative(path), Use: e.use, Stamp: e.first}
	if !e.mayWrite {
		return a, true
	}
	if r.isScratch(path) {
		return a, false
	}
	var last deps.Stamp
	switch {
	case e.created && e.removed: // what is there now belongs to another task
	case e.use&deps.Appended != 0:
		last = r.kindOnly(path)
	default:
		last = deps.Disk{Settled: true}.Stamp(r.hostPath(path), e.first)
	}
	switch {
	case e.created && e.removed, e.first.Kind == deps.Absent && last.Kind == deps.Absent:
		if r.isUnique(path) {
			return a, false
		}
		a.Use |= deps.Written | deps.Temporary
	case e.removed && last.Kind != deps.Absent: // the removal has failed
	case e.replaced || !last.Equal(e.first):
		a.Use |= deps.Written
	}
	a.Stamp = last
	return a, true
}

// isUnique reports whether a temporary file has a name that no other task could use meanwhile, or is in a directory with one.
func (r *recorder) isUnique(path string) bool {
	for e := r.entries[path]; e != nil && path != "/"; e = r.entries[path] {
		if e.exclusive && e.removed {
			return true
		}
		path = filepath.Dir(path)
	}
	return false
}

// relative returns a path in the form of deps.Access. On copies, that is always relative.
func (r *recorder) relative(path string) string {
	switch {
	case r.kind == Job && !r.isScratch(path):
		return path
	case r.kind == OnCopies:
		relative, _ := filepath.Rel(r.scope.Dir, path) // both are absolute
		return relative
	}
	return deps.Relative(r.scope.Dir, path)
}

func (r *recorder) buildTrace(accesses map[string]deps.Access, succeeded bool) *deps.Trace {
	t, inputs := &deps.Trace{Sets: deps.Sets{}}, make(map[string]deps.Access, len(accesses))
	for _, a := range accesses {
		if a.IsWritten() {
			t.Accesses = append(t.Accesses, a)
		} else {
			inputs[a.Path] = a
		}
	}
	var extensions map[string][]string
	if len(r.listings) > 0 {
		extensions = r.openedExtensions()
	}
	r.run.mu.Lock()
	defer r.run.mu.Unlock()
	for _, s := range r.run.share(inputs) {
		t.Shared = append(t.Shared, s.attach(t, succeeded))
	}
	t.Accesses = slices.AppendSeq(t.Accesses, maps.Values(inputs))
	deps.SortAccesses(t.Accesses)
	for _, dir := range slices.Sorted(maps.Keys(r.listings)) {
		l := r.listings[dir]
		slices.Sort(extensions[dir])
		t.Listings = append(t.Listings,
			deps.Listing{Dir: r.relative(dir), Names: l.names.attach(t, succeeded), Python: l.python, Extensions: extensions[dir]})
	}
	return t
}

// findUnrepeatable returns a file that a task in place has appended to, or one of its items that it has changed, or "".
func (r *recorder) findUnrepeatable(accesses map[string]deps.Access, items []string) string {
	if r.kind == OnCopies || r.abortCause == "" {
		return ""
	}
	paths := make([]string, len(items))
	for i, item := range items {
		paths[i] = r.resolve(name{path: absolute(r.scope.Dir, item)}, true, 0).path
	}
	for _, path := range slices.Sorted(maps.Keys(accesses)) {
		a := accesses[path]
		isItem := slices.ContainsFunc(paths, func(item string) bool { return deps.IsBelow(path, item) && !deps.IsBelow(r.scope.Dir, item) })
		if a.IsWritten() && (a.Use&deps.Appended != 0 || isItem && r.entries[path].first.Kind != deps.Absent) {
			return a.Path
		}
	}
	return ""
}

// inherit gives a worker's next request what the worker has read so far, except for the files that are named after the last items.
// What the first request has written is watched too: a worker may keep a log open from its start.
func (r *recorder) inherit(earlier *recorder, accesses map[string]deps.Access, items []string) {
	stems := map[string]bool{}
	for _, item := range items {
		stems[deps.Stem(item)] = true
	}
	r.gap, r.isLater = earlier.gap, true
	for path, a := range accesses {
		isWatched := a.IsWritten() && !earlier.isLater && a.Stamp.Kind == deps.File && a.Use&deps.Appended == 0
		if !stems[deps.Stem(path)] && (isWatched || !a.IsWritten()) {
			use := a.Use &^ (deps.Written | deps.Truncated)
			r.entries[path] = &entry{use: use, first: a.Stamp, mayWrite: earlier.entries[path].mayWrite}
		}
	}
	for dir, l := range earlier.listings {
		if !stems[deps.Stem(dir)] {
			r.listings[dir] = l
		}
	}
}
