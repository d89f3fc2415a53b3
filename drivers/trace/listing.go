package trace

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxSnapshots bounds the different snapshots of a directory in a run. Tasks on other nodes may add a name to it all the time, and each
// task would carry all of them. Later tasks get the last snapshot, which at worst repeats them.
const maxSnapshots = 16

// listing is a directory that a task has listed.
type listing struct {
	names      *set
	python     bool     // see deps.Listing
	extensions []string // likewise
	isOld      bool     // it is of an earlier call of a worker
}

// describedListing is a listing in the form of a trace, before its set is attached.
type describedListing struct {
	deps.Listing
	names *set
}

// snapshot is the latest listing of a directory in a run.
type snapshot struct {
	names      *set
	hasModules bool
	version    uint64 // of the directory; 0 if it is too recent to prove anything
	count      int    // of the different ones so far
}

func (r *recorder) list(dir string, isPython func() bool) {
	if l := r.listings[dir]; l != nil {
		l.python = l.python && isPython()
		return
	}
	if !r.countsListing(dir) {
		return
	}
	s := r.run.snapshot(dir, r.hostPath(dir))
	isSearched := s.hasModules || deps.IsPackageDir(dir) || dir == r.scope.Dir && r.openedAbsolute // as by python -c
	r.listings[dir] = &listing{names: s.names, python: isSearched && isPython()}
}

// countsListing reports whether a listing is noted.
func (r *recorder) countsListing(dir string) bool {
	e := r.find(name{path: dir}, 0)
	if r.isScratch(dir) { // at its top, tasks list their own files
		return r.entries[dir] == nil && dir != r.dir
	}
	if r.kind == OnCopies && deps.IsPackageDir(dir) { // the node has packages of its own
		return false
	}
	return r.entries[dir] != nil && (e.first.Kind == deps.Dir || e.mayWrite()) && r.scope.CountsListing(dir)
}

// dropTemporaryListings forgets the listings of the directories that the task has created, and that have not outlived it.
func (r *recorder) dropTemporaryListings() {
	maps.DeleteFunc(r.listings, func(dir string, _ *listing) bool {
		e := r.entries[dir]
		return e != nil && e.first.Kind != deps.Dir && (e.use&deps.Removed != 0 || r.kindAt(dir) != deps.Dir)
	})
}

// snapshot returns the names in a directory, without those that tasks of the run have created.
func (r *run) snapshot(dir, hostDir string) snapshot {
	var version uint64
	if info, err := netfs.Lstat(hostDir); err == nil {
		if inode, changed := deps.InodeState(info); !deps.IsRecent(info) {
			version = deps.Mix(inode, uint64(changed))
		}
	}
	r.mu.Lock()
	s := r.snapshots[dir]
	r.mu.Unlock()
	if version != 0 && s.version == version || s.count >= maxSnapshots {
		return s
	}
	list := deps.Disk{}.Listing(hostDir)
	hasModules := slices.ContainsFunc(list, func(a deps.Access) bool { return deps.IsModule(a.Path) })

	r.mu.Lock()
	defer r.mu.Unlock()
	list = slices.DeleteFunc(list, func(a deps.Access) bool { return r.created[xxh3.HashString(absolute(dir, a.Path))] })
	s = r.snapshots[dir]
	if s.names == nil || !slices.Equal(s.names.files, list) {
		s.names, s.hasModules = newSet(list), hasModules
		s.count++
	}
	s.version = version
	store(r.snapshots, dir, s)
	return s
}

// describeListings returns listings sorted by their directories.
func (r *recorder) describeListings(listings map[string]*listing) (list []describedListing) {
	for _, dir := range slices.Sorted(maps.Keys(listings)) {
		l := listings[dir]
		described := describedListing{deps.Listing{Dir: r.relative(dir), Python: l.python}, l.names}
		if l.python {
			described.Extensions = slices.Sorted(slices.Values(l.extensions))
		}
		list = append(list, described)
	}
	return list
}

// noteExtensions notes the extensions of the files that the task has read in listed directories, other than modules.
func (r *recorder) noteExtensions() {
	if len(r.listings) == 0 {
		return
	}
	for path, e := range r.entries {
		if e.use&deps.Opened == 0 || e.first.Kind == deps.Absent || deps.IsModule(path) {
			continue
		}
		if l, ext := r.listings[filepath.Dir(path)], filepath.Ext(path); l != nil && ext != "" && !slices.Contains(l.extensions, ext) {
			l.extensions = append(l.extensions, ext)
		}
	}
}
