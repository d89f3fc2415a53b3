package source

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/sheaf"
)

// readPortableDir reads a directory of the source with all fields of its entries, as readDir does, but on every system.
func (s *fileSource) readPortableDir(path string) (*dirListing, error) {
	return readRootDir(s.dir, path, s.followLink)
}

// readRootDir reads a directory below root. followLink gets paths below root.
func readRootDir(root rootDir, path string, followLink func(string) fileStat) (*dirListing, error) {
	if st, err := root.lstat(path); err != nil || st.kind != sheaf.EntryDir { // a link may have replaced it
		return nil, errors.Join(err, &os.PathError{Op: "read", Path: path, Err: syscall.ENOTDIR})
	}
	dir, err := root.open(path, os.O_RDONLY, true)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	var all strings.Builder
	l := &dirListing{}
	for _, name := range names {
		st, err := root.lstat(joinPath(path, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // it vanished
		}
		if err != nil {
			return nil, err
		}
		if st.kind == 0 {
			st = followLink(joinPath(path, name))
		}
		l.items = append(l.items, dirEntry{off: int32(all.Len()), len: int32(len(name)), fileStat: st})
		all.WriteString(name)
	}
	l.names = all.String()
	return l, nil
}
