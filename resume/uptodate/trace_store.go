package uptodate

import (
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// traceStore translates the traces of tasks into this machine's files, and stores the sets that they share.
type traceStore struct {
	run    *run
	log    *journal.Appender
	copies *copies

	stored      map[deps.SetID]bool
	inputs      deps.Sets         // the shared inputs of this run, by their stored IDs
	opened      map[uint64]bool   // hashes of the paths that the stored sets have opened
	programs    map[string]string // the results of LookPath
	truncations deps.Truncations
	shared      deps.SharedReads
	aborted     bool // the tracer has killed a task
}

func newTraceStore(r *run, log *journal.Appender, c *copies) *traceStore {
	return &traceStore{run: r, log: log, copies: c, stored: map[deps.SetID]bool{}, programs: map[string]string{},
		opened: map[uint64]bool{}, inputs: deps.Sets{}}
}

// add stores the sets that have come with a trace.
func (s *traceStore) add(t *deps.Trace) {
	if t.Aborted && !s.aborted {
		s.aborted = true
		s.log.Append(&journal.Part{Key: journal.UntraceableKey, Role: journal.RoleSetting})
	}
	s.storeSets(t, t.Sets)
	for _, call := range t.Calls {
		s.storeSets(call, t.Sets)
	}
}

// storeSets stores those sets of a trace that have come with it.
func (s *traceStore) storeSets(t *deps.Trace, sets deps.Sets) {
	for _, id := range t.Shared {
		files, carried := sets[id]
		if carried && s.markStored(s.storedID(id)) {
			local := s.localAccesses(files)
			s.inputs[s.storedID(id)] = local
			s.shared.Add(local)
			s.log.Append(&journal.StoredSet{ID: s.storedID(id), Files: local})
			for _, a := range files {
				if isOpened(a) {
					s.opened[xxh3.HashString(a.Path)] = true
				}
			}
		}
	}
	for _, l := range t.Listings {
		names, carried := sets[l.Names]
		if !carried || !s.markStored(s.listingID(l)) {
			continue
		}
		if s.run.plan.OnCopies {
			names = s.copies.submittedNames(l.Dir, names)
		}
		s.log.Append(&journal.StoredSet{ID: s.listingID(l), Files: names})
	}
}

// markStored reports whether an ID is new.
func (s *traceStore) markStored(id deps.SetID) bool {
	isNew := !s.stored[id]
	s.stored[id] = true
	return isNew
}

// storedID returns the ID of a set in the journal. What is stored depends on the run, not only on the set.
func (s *traceStore) storedID(id deps.SetID) deps.SetID {
	return deps.SetID(deps.Mix(uint64(s.run.started), uint64(id)))
}

// listingID is storedID for the names of a listing. On copies, each task sees another part of the user's directory.
func (s *traceStore) listingID(l deps.Listing) deps.SetID {
	if s.run.plan.OnCopies {
		return s.storedID(deps.NewSetID([]deps.Access{{Path: l.Dir}}))
	}
	return s.storedID(l.Names)
}

// localTrace returns a task's trace in terms of this machine's files, or nil if nothing is known about them.
func (s *traceStore) localTrace(t *deps.Trace, outputs []string) *deps.Trace {
	if !s.run.plan.OnCopies && t.IsEmpty() {
		return nil
	}
	if t == nil {
		t = &deps.Trace{Gap: "it was not traced"}
	}
	local := &deps.Trace{Gap: t.Gap, Minor: t.Minor, Accesses: s.localAccesses(t.Accesses)}
	if s.run.plan.OnCopies {
		local.Accesses = s.copies.addReturned(local.Accesses, outputs)
	}
	for _, id := range t.Shared {
		local.Shared = append(local.Shared, s.storedID(id))
	}
	for _, l := range t.Listings {
		if !s.isVisible(l.Dir) {
			continue
		}
		l.Names = s.listingID(l)
		if s.run.plan.OnCopies {
			l.Dir = s.run.paths.ResolveDir(l.Dir)
		}
		local.Listings = append(local.Listings, l)
	}
	return local
}

func (s *traceStore) localAccesses(list []deps.Access) (local []deps.Access) {
	for _, a := range list {
		if a.Use&deps.InPath != 0 && s.lookPath(path.Base(a.Path)) != a.Path { // the task has another PATH
			a.Use &^= deps.InPath
		}
		if s.run.plan.OnCopies {
			local = append(local, s.copies.submittedAccesses(a)...)
		} else if s.isVisible(a.Path) {
			if s.run.plan.Remote && a.Stamp.Mode != 0 { // the task may have had another user
				a.Stamp.Mode = deps.Disk{}.Take(a.Path, deps.AttributesOnly, deps.Stamp{}).Mode
			}
			if s.run.paths.Scope.Counts(a.Path, a.Use) {
				a = stamp.Contents().Translate(a)
			}
			local = append(local, a)
		}
	}
	return local
}

func (s *traceStore) lookPath(name string) string {
	found, known := s.programs[name]
	if !known {
		found = s.run.disk().LookPath(name)
		s.programs[name] = found
	}
	return found
}

// isVisible reports whether a path of a trace means the same file here as on the task's machine.
func (s *traceStore) isVisible(name string) bool {
	return !s.run.plan.Remote || !filepath.IsAbs(name) || netfs.Has(filepath.Dir(name))
}

// cutItem removes an item's own files from a trace, because its stamp covers them. Those stay that have changed since the task used them.
// It reports whether the task has changed the item, and whether the trace can show that.
func (s *traceStore) cutItem(t *deps.Trace, item string) (written, isKnown bool) {
	roots := []string{s.run.paths.Resolve(item)}
	if info, err := os.Lstat(item); err == nil && deps.KindOf(info.Mode()) == deps.Link {
		roots = append(roots, s.run.paths.ResolveDir(item))
	}
	isOwn := func(name string) bool {
		return slices.ContainsFunc(roots, func(root string) bool { return subpath.Within(name, root) })
	}
	disk := s.run.disk()
	isTouched := slices.ContainsFunc(t.Accesses, func(a deps.Access) bool { return a.IsWritten() && isOwn(a.Path) })
	t.Listings = slices.DeleteFunc(t.Listings, func(l deps.Listing) bool { return isOwn(l.Dir) && (isTouched || s.isAsListed(l)) })
	t.Accesses = slices.DeleteFunc(t.Accesses, func(a deps.Access) bool {
		if !isOwn(a.Path) {
			return false
		}
		now := disk.Stamp(a.Path, a.Stamp)
		hasContent := a.Use&deps.Appended == 0 || !a.IsWritten()
		if hasContent && (now.Kind != a.Stamp.Kind || now.Content != a.Stamp.Content && now.Kind != deps.KeyedFile) {
			return false
		}
		if now.Kind == deps.KeyedFile && now.Version != a.Stamp.Version {
			new(stamp.StatFile(a.Path)).Complete() // if its task links it or sets its mode, the next run can tell that from an edit
			return false
		}
		isScratchFile := a.IsTemporary() && !slices.Contains(roots, a.Path) // within an item that is a directory
		hasSameBytes := a.Use&deps.Intact != 0 && a.Stamp.Kind == deps.File && slices.Contains(roots, a.Path)
		if a.IsWritten() && !isScratchFile && !hasSameBytes {
			written = true
		}
		return true
	})
	target := roots[len(roots)-1]
	return written, t.Gap == "" && s.run.paths.Scope.Counts(target, 0) && s.isVisible(target)
}

// isAsListed reports whether a directory has the names of a listing of localTrace. On copies, hasUserChange finds new ones.
func (s *traceStore) isAsListed(l deps.Listing) bool {
	if s.run.plan.OnCopies {
		return true
	}
	return s.storedID(deps.NewSetID(s.run.disk().Listing(l.Dir))) == l.Names
}

// warnOverwritten warns about the files that several tasks have truncated.
func (s *traceStore) warnOverwritten() {
	var files examples
	for _, name := range s.truncations.Overwritten() {
		if s.run.paths.Scope.IsWorthWarning(name) {
			files.add(name)
		}
	}
	s.run.opts.warnAll(files.appendTo(nil, "several tasks have overwritten %s\n"+
		phrase.RemedyOwnFile+"; if it does not matter, add -ignore PATH", "file"))
}
