package trace

import (
	"sync"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// maxCached bounds each cache of a run. A full one starts again.
	maxCached = 1 << 16
	// maxCreated bounds the new paths that are left out of listings, to about 100 MB.
	maxCreated = 1 << 22
)

// run is what the tasks of one run share. Its methods may be called concurrently.
type run struct {
	id string

	mu        sync.Mutex
	stamps    map[string]deps.Stamp // so that a file is hashed once
	stamping  map[string]bool       // see lockPath
	stamped   sync.Cond
	programs  map[programKey]program
	snapshots map[string]snapshot
	created   map[uint64]bool // hashes of the paths that tasks have created
	met       map[uint64]bool // those of them that a task has found at its first use
	inputs    map[uint64]bool // hashes of the inputs of earlier tasks that were in no set
	sets      []*set
}

// programKey changes with a program's content, permissions and capabilities.
type programKey struct {
	device, inode uint64
	changed       unix.Timespec
}

func newRun(id string) *run {
	netfs.ForgetMounts()
	r := &run{id: id, stamps: map[string]deps.Stamp{}, programs: map[programKey]program{}, snapshots: map[string]snapshot{},
		created: map[uint64]bool{}, met: map[uint64]bool{}, inputs: map[uint64]bool{}, stamping: map[string]bool{}}
	r.stamped.L = &r.mu
	return r
}

func store[K comparable, V any](cache map[K]V, key K, value V) {
	if len(cache) >= maxCached {
		clear(cache)
	}
	cache[key] = value
}

// stamp returns the present state of a path.
func (r *run) stamp(disk deps.Disk, path string, method deps.Method) deps.Stamp {
	defer r.lockPath(path)() // tasks that start together would each read a common input
	r.mu.Lock()
	known := r.stamps[path]
	r.mu.Unlock()
	now := disk.Take(path, method, known)
	if now != known && now.Version != 0 && (now.Kind == deps.File || now.Kind == deps.KeyedFile) {
		r.mu.Lock()
		defer r.mu.Unlock()
		store(r.stamps, path, now)
	}
	return now
}

// lockPath returns once no other call has a path.
func (r *run) lockPath(path string) (unlock func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.stamping[path] {
		r.stamped.Wait()
	}
	r.stamping[path] = true
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.stamping, path)
		r.stamped.Broadcast()
	}
}

func (r *run) program(path string, stat *unix.Stat_t) program {
	key := programKey{stat.Dev, stat.Ino, stat.Ctim}
	r.mu.Lock()
	p, known := r.programs[key]
	r.mu.Unlock()
	if known {
		return p
	}
	p = inspectProgram(path, stat)
	if changed := stat.Ctim.Nano(); time.Since(time.Unix(0, changed)) >= netfs.TickOf(changed) {
		r.mu.Lock()
		defer r.mu.Unlock()
		store(r.programs, key, p)
	}
	return p
}

// noteFound notes that a path existed when a task first used it.
func (r *run) noteFound(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if hash := xxh3.HashString(path); r.created[hash] {
		r.met[hash] = true
	}
}

// wasMet reports whether a task has found a path that another has created.
func (r *run) wasMet(path string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.met[xxh3.HashString(path)]
}

func (r *run) noteCreated(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.created) < maxCreated {
		r.created[xxh3.HashString(path)] = true
	}
}
