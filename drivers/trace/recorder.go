package trace

import (
	"cmp"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/deps"
)

// maxPaths bounds the paths of a task.
const maxPaths = 100_000

// maxScratchEntries bounds those of them that serve only a warning.
const maxScratchEntries = 1000

// context is what stays the same for the requests of a worker.
type context struct {
	disk
	run          *run
	scope        *deps.Scope
	kind         Kind
	searchPath   string   // see Settings.Path
	aroundCopies []string // on copies, the directories of Settings.Own, which have those
	openFiles    func() map[string]bool
}

func newContext(r *run, s Settings) (context, error) {
	d, err := openDisk(s)
	c := context{disk: d, run: r, scope: newScope(s), kind: s.Kind, searchPath: s.Path}
	if s.Kind == OnCopies {
		c.aroundCopies, c.scope.Own = c.scope.Own, nil
	}
	return c, err
}

// recorder collects what one task does to files. It sees each call before the kernel does.
type recorder struct {
	context

	entries  map[string]*entry   // by their paths without links
	listings map[string]*listing // likewise
	dirs     map[string]string   // the results of resolveDir
	// openedAbsolute says that the last directory was opened by an absolute path, as Python's importer does.
	openedAbsolute bool
	memory         *memory // nil before the end of a worker's first request

	scratchEntries int // see isScratch

	gap, abortCause string
}

// entry is what a task has done to a path.
type entry struct {
	use   deps.Use
	first deps.Stamp // at the first use; it has only a Kind if that use replaced or removed the file

	mayWrite  bool // it has been opened for writing, or one of the following holds
	replaced  bool // its content is surely the task's
	created   bool // the task would have created it
	exclusive bool // the task has created it by a call that fails if it exists
	removed   bool // by the last call that changed it

	atStart   bool // a worker may have written it before its first call
	watched   bool // a worker may have kept it open since its first request
	untouched bool // it is watched, and the present request has not named it
}

func newScope(s Settings) *deps.Scope {
	scope := &deps.Scope{Dir: resolveLinks(s.Dir), Home: resolveLinks(s.Home)}
	switch private := resolveLinks(s.Private); {
	case s.Kind == OnCopies:
		scope.Roots = []string{private}
	case private != "":
		scope.Own = []string{private}
	}
	for _, path := range s.Roots {
		scope.Roots = append(scope.Roots, resolveLinks(path))
	}
	for _, path := range s.Own {
		scope.Own = append(scope.Own, resolveLinks(path))
	}
	return scope
}

// resolveLinks leaves a path as it is if it does not exist here.
func resolveLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil && path != "" {
		return resolved
	}
	return path
}

func newRecorder(c context) *recorder {
	r := &recorder{context: c, listings: map[string]*listing{}}
	r.reset(map[string]*entry{})
	return r
}

// reset forgets the paths of a request.
func (r *recorder) reset(entries map[string]*entry) {
	r.entries, r.dirs, r.scratchEntries = entries, map[string]string{"/": "/", r.scope.Dir: r.scope.Dir}, 0
}

// stamp returns the present state of a path.
func (r *recorder) stamp(path string) deps.Stamp { return r.run.stamp(r.hostPath(path)) }

func (r *recorder) noteGap(cause string) { r.gap = cmp.Or(r.gap, cause) }

// abort has the task killed, because tracing would change what it does next.
func (r *recorder) abort(cause string) { r.abortCause = cmp.Or(r.abortCause, cause) }

// find returns the entry of a resolved path. If it is new, stamp gives its state. A path that does not count gets one that is not kept.
func (r *recorder) find(n name, use deps.Use, stamp func(path string) deps.Stamp) *entry {
	e := r.entries[n.path]
	if e != nil {
		e.use, e.untouched = e.use|use, false
		return e
	}
	e = (&entry{use: use})
	if r.isScratch(n.path) {
		r.noteMissing(n.path, e)
		return e
	}
	if n.path == "" || !r.scope.Counts(n.path, use) {
		return e
	}
	if r.kind == OnCopies && !r.isPrivate(n.path) {
		stamp = r.attributesOnly // the user's file of that path is compared
	}
	if r.isBesideCopies(n.path) && (!n.relative || r.kindOnly(n.path).Kind != deps.Absent) { // the user may have a missing ../file
		return e
	}
	if len(r.entries) >= maxPaths || r.memory != nil && len(r.memory.kept) >= maxPaths {
		r.noteGap("it uses more than 100,000 paths")
		return e
	}
	e.first, r.entries[n.path] = stamp(n.path), e
	return e
}

// isBesideCopies reports whether a path of a task on copies is among the client's other files, or above them.
func (r *recorder) isBesideCopies(path string) bool {
	isRelated := func(dir string) bool { return deps.IsBelow(path, dir) || deps.IsBelow(dir, path) }
	return !r.isPrivate(path) && slices.ContainsFunc(r.aroundCopies, isRelated)
}

// isScratch reports whether a path is in the directory of a job's task. There only what the task misses is noted, for the user.
func (r *recorder) isScratch(path string) bool { return r.kind == Job && r.isPrivate(path) }

func (r *recorder) noteMissing(path string, e *entry) {
	if r.scratchEntries < maxScratchEntries && r.kindOnly(path).Kind == deps.Absent {
		r.entries[path] = e
		r.scratchEntries++
	}
}

func (r *recorder) probe(n name, follow bool) {
	if !r.handleMark(n.path) {
		r.find(r.resolve(n, follow, 0), 0, r.stamp)
	}
}

func (r *recorder) open(n name, flags uint64) {
	has := func(bits uint64) bool { return flags&bits == bits }
	use := deps.Opened
	if flags&unix.O_ACCMODE == unix.O_WRONLY {
		use = 0
	}
	switch follow := !has(unix.O_NOFOLLOW); {
	case has(unix.O_DIRECTORY), has(unix.O_PATH): // O_TMPFILE includes the first
		r.openedAbsolute = !n.relative
		r.probe(n, follow)
	case has(unix.O_CREAT | unix.O_EXCL):
		if e := r.create(n); e.exclusive { // cp does this for a new file, and truncates an old one
			e.use |= deps.Truncated
		}
	case has(unix.O_TRUNC):
		r.replace(r.resolve(n, follow, 0), deps.Truncated)
	case has(unix.O_APPEND) && flags&unix.O_ACCMODE != unix.O_RDONLY:
		r.replace(r.resolve(n, follow, 0), deps.Appended)
	case has(unix.O_CREAT) || flags&unix.O_ACCMODE != unix.O_RDONLY:
		r.update(r.resolve(n, follow, use), use, has(unix.O_CREAT))
	default:
		r.find(r.resolve(n, follow, use), use, r.stamp)
	}
}

// update notes a file that the task may change, or only read. Its stamp at the end decides.
func (r *recorder) update(n name, use deps.Use, creates bool) *entry {
	e := r.find(n, use, r.stamp)
	e.mayWrite = true
	if creates {
		r.noteCreation(n, e)
	}
	return e
}

// create notes a call that creates a path unless it exists.
func (r *recorder) create(n name) *entry {
	e := r.update(r.resolve(n, false, 0), 0, true)
	e.exclusive = e.first.Kind == deps.Absent
	return e
}

// replace notes a file that the task surely changes. how is Truncated, Appended or 0.
func (r *recorder) replace(n name, how deps.Use) {
	e := r.find(n, 0, r.kindOnly)
	if e.first.Kind == deps.Special {
		return
	}
	switch isOwn := e.exclusive || e.removed || e.replaced; {
	case how == deps.Appended && !isOwn, how == deps.Truncated && !e.exclusive:
		e.use |= how
	case how != deps.Appended:
		e.use &^= deps.Appended
	}
	e.mayWrite, e.replaced = true, true
	r.noteCreation(n, e)
}

func (r *recorder) noteCreation(n name, e *entry) {
	e.created, e.removed = true, false
	if e.first.Kind == deps.Absent && r.entries[n.path] == e && !r.isScratch(n.path) {
		r.run.noteCreated(n.path)
	}
}

func (r *recorder) remove(n name) { r.removeResolved(r.resolve(n, false, 0)) }

func (r *recorder) removeResolved(n name) {
	e := r.find(n, 0, r.kindOnly)
	if e.first.Kind != deps.Absent || e.mayWrite { // otherwise the call only finds that it is absent
		e.mayWrite, e.removed = true, true
	}
	if _, isDir := r.dirs[n.path]; isDir { // or a link to one
		r.dirs = map[string]string{"/": "/"}
	}
}

func (r *recorder) link(from, to name) {
	r.find(r.resolve(from, false, 0), deps.Opened, r.stamp)
	r.create(to)
}

func (r *recorder) rename(from, to name, flags uint64) {
	from, to = r.resolve(from, false, 0), r.resolve(to, false, 0)
	switch source := r.kindOnly(from.path).Kind; {
	case flags&unix.RENAME_EXCHANGE != 0:
		r.replace(from, 0)
		r.replace(to, 0)
	case source == deps.Absent, flags&unix.RENAME_NOREPLACE != 0 && r.kindOnly(to.path).Kind != deps.Absent: // it will fail
		r.find(from, 0, r.stamp)
		r.find(to, 0, r.stamp)
		return
	case r.isScratch(from.path) && r.isScratch(to.path): // saves the walk
		r.replace(to, 0)
	default:
		r.walk(from.path, func(path string) bool {
			r.removeResolved(name{path, from.relative})
			if to.path != "" {
				r.replace(name{to.path + path[len(from.path):], to.relative}, 0)
			}
			return r.gap == ""
		})
	}
	if _, isDir := r.dirs[to.path]; isDir {
		r.dirs = map[string]string{"/": "/"}
	}
}
