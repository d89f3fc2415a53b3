package source

import "github.com/sheaf-run/agent/sheaf"

// item is a name in a directory.
type item struct {
	off, len int32 // position in the names
	fileStat
}

// listing is the content of a directory in bytewise order of the names.
type listing struct {
	names string // each ends in NUL, as the kernel expects
	items []item
}

func (l *listing) name(i int) string {
	it := &l.items[i]
	return l.names[it.off : it.off+it.len]
}

// fileStat has the file attributes that listings need. Kind 0 is a link.
type fileStat struct {
	kind  sheaf.EntryKind
	size  int64
	mtime int64
	state uint64 // key of its inodeState
}

// join returns the path of a name in a directory; "" is the root.
func join(dir, name string) string {
	if dir == "" {
		return name
	}
	return dir + "/" + name
}
