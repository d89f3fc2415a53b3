package source

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// dirEntry is a name in a directory.
type dirEntry struct {
	off, len int32 // position in the names
	fileStat
}

// dirListing is the content of a directory in bytewise order of the names.
type dirListing struct {
	names string // each ends in NUL, as the kernel expects
	items []dirEntry
}

func (l *dirListing) name(i int) string {
	it := &l.items[i]
	return l.names[it.off : it.off+it.len]
}

// dropAside leaves out the directories in which `agent run` keeps earlier versions of files. A glob would match those twice.
func (l *dirListing) dropAside() {
	l.items = slices.DeleteFunc(l.items, func(e dirEntry) bool {
		return e.kind == sheaf.EntryDir && workdir.IsSkipped(l.names[e.off:e.off+e.len])
	})
}

// fileStat has the file attributes that listings need. Kind 0 is a link.
type fileStat struct {
	kind     sheaf.EntryKind
	isLink   bool // a directory in the root that is reached by a link
	isToFile bool // a link out of the root whose target is no directory
	size     int64
	mtime    int64
	fileKey
}

// joinPath returns the path of a name in a directory; "" is the root.
func joinPath(dir, name string) string {
	if dir == "" {
		return name
	}
	return dir + "/" + name
}
