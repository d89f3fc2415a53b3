package trace

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// MaxBytes bounds an encoded trace, which travels in one message.
const MaxBytes = 4 << 20

// part is the trace of a task, a request or a call, before its sets are attached.
type part struct {
	gap      string
	minor    bool // see deps.Trace
	accesses []deps.Access
	sets     []*set
	listings []describedListing
}

// finish returns the result of the task or request. The recorder then records the next one.
func (r *recorder) finish(e Ending) Result {
	accesses := r.collectFacts()
	result := Result{AbortCause: r.abortCause, Changed: r.findUnrepeatable(accesses, e.Items)}
	var whole part
	var calls []part
	if e.Continues || r.memory != nil {
		whole = r.cut(accesses, e.Items, r.memory == nil || len(r.memory.calls) == 0)
		calls, r.memory.calls = r.memory.calls, nil
	} else {
		whole = r.share(accesses)
	}
	if r.abortCause != "" {
		result.Trace = (&deps.Trace{Gap: r.abortCause, Aborted: true}).Encode()
	} else {
		t := r.run.buildTrace(whole, calls, e.Succeeded)
		t.Connection = r.connection
		if result.Trace = t.Encode(); len(result.Trace) > MaxBytes {
			result.Trace = (&deps.Trace{Gap: "its trace is larger than 4 MiB", Connection: r.connection}).Encode()
		}
	}
	if !e.Continues {
		*r = *newRecorder(r.context)
	}
	return result
}

// collectFacts returns the accesses so far, by their absolute paths.
func (r *recorder) collectFacts() map[string]deps.Access {
	accesses := make(map[string]deps.Access, len(r.entries))
	for path, entry := range r.entries {
		if a, counts := r.describe(path, entry); counts {
			accesses[path] = a
		}
	}
	r.markEnvironments(accesses)
	r.dropTemporaryListings()
	return accesses
}

// describe returns the facts about a path at the end of the task. It leaves out what cannot matter to any other.
func (r *recorder) describe(path string, e *entry) (a deps.Access, counts bool) {
	a = deps.Access{Path: r.relative(path), Use: e.use, Stamp: e.first}
	switch {
	case !e.mayWrite():
		return a, true
	case r.isScratch(path):
		return a, false
	case a.IsTemporary(): // what is there now belongs to another task
		a.Before, a.Stamp = e.first, deps.Stamp{}
		return r.describeContent(path, e, a), !r.isUnique(path)
	}
	now := r.attributes(path)
	hasAppeared := e.use&deps.Created != 0 && e.first.Kind == deps.Absent && now.Kind != deps.Absent // even if another task was faster
	if now.Kind == e.beforeWrite.Kind && now.Version == e.beforeWrite.Version && !hasAppeared {
		if isIdleAppend := e.use&(deps.Opened|deps.Appended) == deps.Appended; e.isFirstWrite && !isIdleAppend && now.Kind.IsFile() {
			a.Stamp = r.stamp(path, deps.InputMethod(e.use))
		}
		return a, now.Kind != deps.Absent || !r.isUnique(path)
	}
	a.Use, a.Before, a.Stamp = a.Use|deps.Changed, e.first, now
	isLog := e.use&deps.Appended != 0 && !r.isEmpty(path) // each task would read all of it
	if !isLog && (r.kind != OnCopies || r.isPrivate(path)) {
		a.Stamp = deps.Disk{IsWritten: true}.Take(r.hostPath(path), deps.AsOutput, e.first)
	}
	return r.describeContent(path, e, a), true
}

// isUnique reports whether a temporary file has a name that no other task could create meanwhile, or is in a directory with one. A lock is
// created in the same way, but other tasks find it.
func (r *recorder) isUnique(path string) bool {
	if r.run.wasMet(path) {
		return false
	}
	for e := r.entries[path]; e != nil && path != "/"; e = r.entries[path] {
		if e.exclusive && e.use&deps.Removed != 0 {
			return true
		}
		path = filepath.Dir(path)
	}
	return false
}

// relative returns a path in the form of deps.Access. That of a copy is relative even above the working directory.
func (r *recorder) relative(path string) string {
	switch {
	case r.kind == Job && !r.isScratch(path):
		return path
	case r.kind == OnCopies && !r.isPrivate(path) && !r.isBesideCopies(path):
		return path
	case r.kind == OnCopies:
		relative, _ := filepath.Rel(r.scope.Dir, path) // both are absolute
		return relative
	}
	return deps.Relative(r.scope.Dir, path)
}

// share returns the part of a task that has a process of its own.
func (r *recorder) share(accesses map[string]deps.Access) part {
	r.noteExtensions()
	p := part{gap: r.gap, minor: r.minorGap, listings: r.describeListings(r.listings)}
	inputs := make(map[string]deps.Access, len(accesses))
	for _, a := range accesses {
		if a.IsWritten() {
			p.accesses = append(p.accesses, a)
		} else {
			inputs[a.Path] = a
		}
	}
	r.run.mu.Lock()
	defer r.run.mu.Unlock()
	p.sets = r.run.share(inputs)
	p.accesses = slices.AppendSeq(p.accesses, maps.Values(inputs))
	return p
}

// buildTrace returns the trace of a task or request, with those of its calls.
func (r *run) buildTrace(whole part, calls []part, succeeded bool) *deps.Trace {
	r.mu.Lock()
	defer r.mu.Unlock()
	carried, attached := deps.Sets{}, map[*set]bool{}
	attach := func(s *set) deps.SetID {
		if !attached[s] {
			attached[s] = true
			s.attach(carried, succeeded)
		}
		return s.id
	}
	t := whole.trace(attach)
	for _, call := range calls {
		t.Calls = append(t.Calls, call.trace(attach))
	}
	t.Sets = carried
	return t
}

func (p part) trace(attach func(*set) deps.SetID) *deps.Trace {
	deps.SortAccesses(p.accesses)
	t := &deps.Trace{Gap: p.gap, Minor: p.minor, Accesses: p.accesses}
	for _, s := range p.sets {
		t.Shared = append(t.Shared, attach(s))
	}
	for _, l := range p.listings {
		l.Names = attach(l.names)
		t.Listings = append(t.Listings, l.Listing)
	}
	return t
}

// findUnrepeatable returns a file that keeps an aborted task in place from starting again, or "".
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
		isItem := slices.ContainsFunc(paths, func(item string) bool {
			return subpath.Within(path, item) && !subpath.Within(r.scope.Dir,
				item)
		})
		isEarlier := a.Before.Kind.IsFile() || isItem && a.Before.Kind != deps.Absent
		wasEmptied := a.Use&deps.Truncated != 0 && a.Use&deps.Replaced == 0
		// A second attempt would add to a new log or database too.
		grows := a.Use&deps.Appended != 0 || a.Use&deps.Updated != 0 && !wasEmptied
		if a.IsWritten() && (isEarlier && (isItem || !wasEmptied) || grows && a.Stamp.Kind.IsFile() && !r.isEmpty(path)) {
			return a.Path
		}
	}
	return ""
}
