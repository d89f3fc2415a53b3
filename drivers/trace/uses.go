package trace

import (
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/userfiles/deps"
)

// These methods turn the arguments of system calls into the uses of paths.

// discards has the uses after which a path no longer has its content.
const discards = deps.Truncated | deps.Replaced | deps.Removed

func (r *recorder) probe(n name, follow bool) {
	if n.path == r.oldDir && !n.relative && r.startingShells > 0 {
		r.startingShells--
		return
	}
	r.noteProgramProbe(n.path)
	if !r.handleMark(n.path) {
		r.find(r.resolve(n, follow, 0), 0)
	}
	if strings.HasSuffix(n.path, ".py") { // Python then reads the bytecode instead
		r.readElsewhere(n, follow)
	}
}

func (r *recorder) open(n name, flags uint64) {
	has := func(bits uint64) bool { return flags&bits == bits }
	writes, follow := flags&unix.O_ACCMODE != unix.O_RDONLY, !has(unix.O_NOFOLLOW)
	var reads, creates deps.Use
	if flags&unix.O_ACCMODE != unix.O_WRONLY {
		reads = deps.Opened
	}
	if reads != 0 && flags&(unix.O_DIRECTORY|unix.O_PATH|unix.O_TRUNC) == 0 {
		r.readElsewhere(n, follow)
	}
	if has(unix.O_CREAT) {
		creates = deps.Created
	}
	switch {
	case has(unix.O_DIRECTORY), has(unix.O_PATH): // O_TMPFILE includes the first
		r.openedAbsolute = !n.relative
		r.probe(n, follow)
	case has(unix.O_CREAT | unix.O_EXCL):
		if e := r.create(n); e.exclusive || e.content.discarded && r.kindAt(n.path) == deps.Absent {
			e.use |= deps.Truncated // cp does this for a new file, and truncates an old one
		}
	case has(unix.O_TRUNC):
		r.write(r.resolve(n, follow, 0), creates|deps.Truncated)
	case has(unix.O_APPEND) && writes:
		r.write(r.resolve(n, follow, reads), reads|creates|deps.Appended)
	case writes:
		r.write(r.resolve(n, follow, reads), reads|creates|deps.Updated)
	case creates != 0:
		r.write(r.resolve(n, follow, reads), reads|creates)
	default:
		r.find(r.resolve(n, follow, reads), reads)
	}
}

// write notes a call that may create or change a resolved path.
func (r *recorder) write(n name, use deps.Use) *entry {
	if old := r.entries[n.path]; old != nil {
		switch {
		case use&deps.Appended != 0 && (old.exclusive || old.use&discards != 0): // all of the content is the task's own
			use = use&^deps.Appended | deps.Updated
		case use&discards != 0:
			old.use &^= deps.Appended
		}
	}
	e := r.find(n, use|r.rewriteUse(n.path))
	if use&deps.Created == 0 {
		return e
	}
	e.use &^= deps.Removed
	if e.first.Kind == deps.Absent && r.entries[n.path] == e && !r.isScratch(n.path) {
		r.run.noteCreated(n.path)
	}
	return e
}

// create notes a call that creates a path unless it exists.
func (r *recorder) create(n name) *entry {
	e := r.write(r.resolve(n, false, 0), deps.Created)
	e.exclusive = e.first.Kind == deps.Absent
	return e
}

func (r *recorder) remove(n name) { r.removeResolved(r.resolve(n, false, 0)) }

func (r *recorder) removeResolved(n name) {
	if e := r.find(n, deps.Removed); e.first.Kind == deps.Absent && e.beforeWrite.Kind != deps.Absent {
		e.use |= deps.Created // by a call that is not traced, such as bind
	}
	if _, isDir := r.dirs[n.path]; isDir { // or a link to one
		r.dirs = map[string]string{"/": "/"}
	}
}

func (r *recorder) link(from, to name) {
	r.find(r.resolve(from, false, 0), deps.Opened)
	r.create(to)
}

func (r *recorder) rename(from, to name, flags uint64) {
	const replaces = deps.Created | deps.Replaced
	from, to = r.resolve(from, false, 0), r.resolve(to, false, 0)
	switch {
	case flags&unix.RENAME_EXCHANGE != 0:
		r.noteMove(from.path, to.path, func() { r.write(from, replaces) })
		r.noteMove(to.path, from.path, func() { r.write(to, replaces) })
	case r.kindAt(from.path) == deps.Absent, flags&unix.RENAME_NOREPLACE != 0 && r.kindAt(to.path) != deps.Absent: // it will fail
		r.find(from, 0)
		r.find(to, 0)
		return
	case r.isScratch(from.path) && r.isScratch(to.path): // saves the walk
		r.write(to, replaces)
	default:
		r.walk(from.path, func(path string) bool {
			r.noteMove(path, to.path, func() { r.removeResolved(name{path, from.relative}) })
			if to.path != "" {
				r.write(name{to.path + path[len(from.path):], to.relative}, replaces)
			}
			return !r.isFull()
		})
	}
	if _, isDir := r.dirs[to.path]; isDir {
		r.dirs = map[string]string{"/": "/"}
	}
}
