package trace

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxPaths bounds the paths of a task.
const maxPaths = 100_000

// maxScratchEntries bounds those of them that serve only a warning.
const maxScratchEntries = 1000

// recorder collects what one task does to files. It sees each call before the kernel does.
type recorder struct {
	context
	scope    *deps.Scope         // that of the context, with the environments of this task
	entries  map[string]*entry   // by their paths without links
	listings map[string]*listing // likewise
	dirs     map[string]string   // the results of resolveDir
	// openedAbsolute says that the last directory was opened by an absolute path, as Python's importer does.
	openedAbsolute bool
	memory         *memory // nil before the end of a worker's first request

	scratchEntries int // see isScratch
	programs       int // that its processes have tried to execute
	startingShells int // that have yet to probe Settings.OldDir

	probedPrograms      map[string]bool // the paths in directories of PATH that were probed, also those that do not count
	environments        []string        // see noteEnvironment
	checkedEnvironments map[string]bool
	gap, abortCause     string
	minorGap            bool // see deps.Trace
	mounts              mountState

	connection string // see deps.Trace
	listens    bool   // the task has a server of its own
}

// entry has the facts about a path so far.
type entry struct {
	use   deps.Use
	first deps.Stamp // at the first use
	// beforeWrite has the attributes before the first call that may write. They are compared with those at the end.
	beforeWrite deps.Stamp
	// isFirstWrite says that this call was the first use, so that first has only attributes too.
	isFirstWrite bool
	content      contentUse
	exclusive    bool // the task has created it by a call that fails if it exists
	atStart      bool // a worker has used it before its first call
	watched      bool // a worker may have kept it open since its first request
	untouched    bool // it is watched, and the present request has not named it
}

func (e *entry) mayWrite() bool { return e.use&deps.MayWrite != 0 }

func newRecorder(c context) *recorder {
	r := &recorder{context: c, scope: new(*c.scope), listings: map[string]*listing{},
		probedPrograms: map[string]bool{}, checkedEnvironments: map[string]bool{}}
	r.reset(map[string]*entry{})
	return r
}

// reset forgets the paths of a request.
func (r *recorder) reset(entries map[string]*entry) {
	r.entries, r.dirs, r.scratchEntries = entries, map[string]string{"/": "/", r.scope.Dir: r.scope.Dir}, 0
}

// stamp returns the present state of a path.
func (r *recorder) stamp(path string, method deps.Method) deps.Stamp {
	if method == deps.AttributesOnly || r.kind == OnCopies && !r.isPrivate(path) { // on copies, the user's file of that path is compared
		return r.attributes(path)
	}
	return r.run.stamp(deps.Disk{ByTime: r.byTime, TrustWeak: true}, r.hostPath(path), method)
}

// noteGap notes that the trace is incomplete. The first cause that is worth a warning stays.
func (r *recorder) noteGap(cause string) {
	if r.gap == "" || r.minorGap {
		r.gap, r.minorGap = cause, false
	}
}

// abort has the task killed, because tracing would change what it does next.
func (r *recorder) abort(cause string) { r.abortCause = cmp.Or(r.abortCause, cause) }

// find notes a use of a resolved path, and returns its entry. A path that does not count gets one that is not kept.
func (r *recorder) find(n name, use deps.Use) *entry {
	e, mayWrite := r.entries[n.path], use&deps.MayWrite != 0
	switch {
	case e == nil:
		return r.add(n, use)
	case r.isScratch(n.path), e.mayWrite():
	default:
		isFirstRead := use&^e.use&deps.Opened != 0 && e.first.Kind == deps.UnreadFile
		if isFirstRead && r.attributes(n.path).Version == e.first.Version { // so far it was only probed
			e.first = r.stamp(n.path, deps.AsInput)
		}
		if mayWrite {
			e.beforeWrite = r.attributes(n.path)
		}
	}
	e.use, e.untouched = e.use|use, false
	r.noteContentUse(n.path, e, use)
	return e
}

func (r *recorder) add(n name, use deps.Use) *entry {
	e := &entry{use: use}
	if r.isScratch(n.path) {
		r.noteMissing(n.path, e)
		return e
	}
	if n.path == "" || !r.scope.Counts(n.path, use) {
		return e
	}
	if r.isBesideCopies(n.path) && (!n.relative || r.kindAt(n.path) != deps.Absent) { // the user may have a missing ../file
		return e
	}
	if r.isFull() {
		r.noteGap("it uses more than 100,000 paths")
		return e
	}
	if e.mayWrite() {
		e.first = r.attributes(n.path)
		e.beforeWrite, e.isFirstWrite = e.first, true
	} else {
		e.first = r.stamp(n.path, deps.InputMethod(use))
	}
	if e.first.Kind != deps.Absent {
		r.run.noteFound(n.path)
	}
	r.entries[n.path] = e
	r.noteContentUse(n.path, e, use)
	return e
}

func (r *recorder) isFull() bool {
	return len(r.entries) >= maxPaths || r.memory != nil && len(r.memory.common.kept) >= maxPaths
}

// isBesideCopies reports whether a path of a task on copies is among the client's other files, or above them.
func (r *recorder) isBesideCopies(path string) bool {
	isRelated := func(dir string) bool { return subpath.Within(path, dir) || subpath.Within(dir, path) }
	return !r.isPrivate(path) && slices.ContainsFunc(r.aroundCopies, isRelated)
}

// isScratch reports whether a path is in the directory of a job's task. There only what the task misses is noted, for the user.
func (r *recorder) isScratch(path string) bool { return r.kind == Job && r.isPrivate(path) }

func (r *recorder) noteMissing(path string, e *entry) {
	if r.scratchEntries < maxScratchEntries && r.kindAt(path) == deps.Absent {
		r.entries[path] = e
		r.scratchEntries++
	}
}
