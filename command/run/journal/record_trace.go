package journal

import (
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/deps"
)

// traceRecorder is the state with which the traces of a run are stored.
type traceRecorder struct {
	stored      map[deps.SetID]bool
	programs    map[string]string // the results of LookPath
	onNetwork   map[string]bool   // by directory
	truncations deps.Truncations

	returned  map[uint64]bool // hashes of the resolved paths that tasks on copies have returned
	returning []string        // those since the last success
}

// TraceRequest returns what the nodes need to trace the tasks. It is valid after Start.
func (j *Journal) TraceRequest() deps.Request {
	return deps.Request{Roots: j.paths.scope.Roots, Own: j.paths.scope.Own}
}

// WasTraced reports whether the earlier run had its tasks traced.
func (j *Journal) WasTraced() bool { return j.earlier.Traced }

// IsUntraceable reports whether the tracer has ever killed a task of this command. It is valid before Start.
func (j *Journal) IsUntraceable() bool { return j.earlier.parts[untraceableKey] != nil }

func (j *Journal) disk() deps.Disk {
	return deps.Disk{Dir: j.paths.scope.Dir, Path: j.words.getenv("PATH"), Uncached: j.plan.Remote}
}

// NoteTrace stores what a trace has for other tasks. Call it for each task that ends, before its files are moved into place.
func (j *Journal) NoteTrace(t *deps.Trace) {
	if j.file == nil {
		return
	}
	if t.Aborted && j.markStored(0) {
		j.append(&part{Key: untraceableKey, Role: roleSetting})
	}
	j.storeSets(t, t.Sets)
	for _, call := range t.Calls {
		j.storeSets(call, t.Sets)
	}
}

// storeSets stores those sets of a trace that have come with it.
func (j *Journal) storeSets(t *deps.Trace, sets deps.Sets) {
	for _, id := range t.Shared {
		if files, carried := sets[id]; carried && j.markStored(j.storedID(id)) {
			j.append(&storedSet{j.storedID(id), j.localAccesses(files)})
		}
	}
	for _, l := range t.Listings {
		names, carried := sets[l.Names]
		if !carried || !j.markStored(j.listingID(l)) {
			continue
		}
		if j.plan.OnCopies {
			names = j.submittedNames(l.Dir, names)
		}
		j.append(&storedSet{j.listingID(l), names})
	}
}

// markStored reports whether an ID is new.
func (j *Journal) markStored(id deps.SetID) bool {
	isNew := !j.traces.stored[id]
	setEntry(&j.traces.stored, id, true)
	return isNew
}

// storedID returns the ID of a set in the journal. What is stored depends on the run, not only on the set.
func (j *Journal) storedID(id deps.SetID) deps.SetID {
	return deps.SetID(mix(uint64(j.started), uint64(id)))
}

// listingID is storedID for the names of a listing. On copies, each task sees another part of the user's directory.
func (j *Journal) listingID(l deps.Listing) deps.SetID {
	if j.plan.OnCopies {
		return j.storedID(deps.NewSetID([]deps.Access{{Path: l.Dir}}))
	}
	return j.storedID(l.Names)
}

// localTrace returns a task's trace in terms of this machine's files, or nil if nothing is known about them.
func (j *Journal) localTrace(t *deps.Trace, outputs []string) *deps.Trace {
	if !j.plan.OnCopies && (t == nil || t.Gap != "") {
		return nil
	}
	if t == nil {
		t = &deps.Trace{Gap: "it was not traced"}
	}
	local := &deps.Trace{Gap: t.Gap, Accesses: j.localAccesses(t.Accesses)}
	if j.plan.OnCopies {
		local.Accesses = j.addReturned(local.Accesses, outputs)
	}
	for _, id := range t.Shared {
		local.Shared = append(local.Shared, j.storedID(id))
	}
	for _, l := range t.Listings {
		if !j.isVisible(l.Dir) {
			continue
		}
		l.Names = j.listingID(l)
		if j.plan.OnCopies {
			l.Dir = j.paths.ResolveDir(l.Dir)
		}
		local.Listings = append(local.Listings, l)
	}
	return local
}

func (j *Journal) localAccesses(list []deps.Access) (local []deps.Access) {
	for _, a := range list {
		if a.Use&deps.InPath != 0 && j.lookPath(path.Base(a.Path)) != a.Path { // the task has another PATH
			a.Use &^= deps.InPath
		}
		if j.plan.OnCopies {
			local = append(local, j.submittedAccesses(a)...)
		} else if j.isVisible(a.Path) {
			local = append(local, a)
		}
	}
	return local
}

func (j *Journal) lookPath(name string) string {
	found, known := j.traces.programs[name]
	if !known {
		found = j.disk().LookPath(name)
		setEntry(&j.traces.programs, name, found)
	}
	return found
}

// isVisible reports whether a path of a trace means the same file here as on the task's machine.
func (j *Journal) isVisible(name string) bool {
	if !j.plan.Remote || !filepath.IsAbs(name) {
		return true
	}
	dir := filepath.Dir(name)
	shared, known := j.traces.onNetwork[dir]
	if !known {
		shared = deps.IsOnNetwork(dir)
		setEntry(&j.traces.onNetwork, dir, shared)
	}
	return shared
}

func setEntry[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

// cutItem removes an item's own files from a trace, because its stamp covers them. Those stay that have changed since the task used them.
// It reports whether the task has changed the item, and whether the trace can show that.
func (j *Journal) cutItem(t *deps.Trace, item string) (written, isKnown bool) {
	roots := []string{j.paths.Resolve(item)}
	if info, err := os.Lstat(item); err == nil && deps.KindOf(info.Mode()) == deps.Link {
		roots = append(roots, j.paths.ResolveDir(item))
	}
	isOwn := func(name string) bool {
		return slices.ContainsFunc(roots, func(root string) bool { return deps.IsBelow(name, root) })
	}
	disk := j.disk()
	isTouched := slices.ContainsFunc(t.Accesses, func(a deps.Access) bool { return a.IsWritten() && isOwn(a.Path) })
	t.Listings = slices.DeleteFunc(t.Listings, func(l deps.Listing) bool { return isOwn(l.Dir) && (isTouched || j.isAsListed(l)) })
	t.Accesses = slices.DeleteFunc(t.Accesses, func(a deps.Access) bool {
		if !isOwn(a.Path) {
			return false
		}
		now := disk.Stamp(a.Path, a.Stamp)
		hasContent := a.Use&deps.Appended == 0
		if hasContent && (now.Kind != a.Stamp.Kind || now.Content != a.Stamp.Content) {
			return false
		}
		written = written || a.IsWritten() && (a.Use&deps.Temporary == 0 || slices.Contains(roots, a.Path))
		return true
	})
	target := roots[len(roots)-1]
	return written, t.Gap == "" && j.paths.scope.Counts(target, 0) && j.isVisible(target)
}

// isAsListed reports whether a directory has the names of a listing of localTrace. On copies, hasUserChange finds new ones.
func (j *Journal) isAsListed(l deps.Listing) bool {
	if j.plan.OnCopies {
		return true
	}
	var names []deps.Access
	for _, name := range j.disk().Names(l.Dir) {
		names = append(names, deps.Access{Path: name})
	}
	return j.storedID(deps.NewSetID(names)) == l.Names
}

// warnOverwritten warns about the files that several tasks have truncated.
func (j *Journal) warnOverwritten() {
	var files examples
	for _, name := range j.traces.truncations.Overwritten() {
		if j.paths.scope.Counts(name, 0) {
			files.add(name)
		}
	}
	j.warn(files.appendTo(nil, "several tasks have overwritten %s\n"+
		"give each task its own file, as -o DIR and {out} do; if it does not matter, add -ignore PATH", "file"))
}

func (j *Journal) warn(warnings []string) {
	for _, warning := range warnings {
		j.opts.Warn(warning)
	}
}
