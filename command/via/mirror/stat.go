// Package mirror keeps a directory and its mirror on a host alike.
//
// The manifest has what each path was on each side when it last travelled. [State.Pull] and [State.Push] compare it with two listings,
// and do no I/O. A [Tree] lists one side, and changes it. Paths are slash-separated, and relative to the directory.
package mirror

import (
	"io/fs"
	"strings"

	"github.com/sheaf-run/agent/sheaf/subpath"
)

// Kind is the type of a path. The values are stored.
type Kind uint8

// The kinds of paths.
const (
	Absent Kind = iota
	File
	Dir
	Link
	// Ignored is only in listings. Nothing is known of the path and of what is below it.
	Ignored
	// Stale is only in the manifest. It differs from whatever is there, so that the user's side counts as changed.
	Stale
)

// Stat is a version of a path on one side. It is only compared with another of that side, so neither the clocks nor the precisions of the
// two sides matter.
type Stat struct {
	Kind       Kind
	Mode       fs.FileMode // of a file
	Size, Time int64       // of a file; the time is in nanoseconds since 1970
	Target     string      // of a link
	// Mark is a hash of the inode number and the change time of a file, or 0 if they are unknown. See verify.go.
	Mark uint64
}

// Listing has the paths of one side. A missing one is Absent.
type Listing map[string]Stat

// Hides reports whether a path, or a directory above it, is ignored.
func (l Listing) Hides(p string) bool {
	for ; p != ""; p = parent(p) {
		if l[p].Kind == Ignored {
			return true
		}
	}
	return false
}

// Record is what a path was on the user's machine and on the host when it last travelled. One that is absent only there was removed by
// a run. The zero value is that of a path without a record.
type Record struct {
	Here, There Stat
	Fetched     bool // the version came from the host
	// WasIgnored means that the path has been ignored since. If it is absent here now, that is no deletion for the host.
	WasIgnored bool
	// IsEarly means that the file was fetched while a run was under way, and has not been compared since.
	IsEarly bool
	// Digest is that of the file's content when it travelled. It is zero if that is unknown, as in the records of 0.5.0.
	Digest Digest
}

// Manifest has the records by their paths.
type Manifest map[string]Record

// Set stores a record, or removes it if it is zero.
func (m Manifest) Set(p string, r Record) {
	if r == (Record{}) {
		delete(m, p)
	} else {
		m[p] = r
	}
}

// parent returns the directory of a path, or "" at the top.
func parent(p string) string { return p[:max(strings.LastIndexByte(p, '/'), 0)] }

// IsWithin reports whether a path is dir or is below it. "" is the top.
func IsWithin(p, dir string) bool { return dir == "" || subpath.Within(p, dir) }
