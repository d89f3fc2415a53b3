//go:build linux

package rmtree

import (
	"errors"
	"path"

	"golang.org/x/sys/unix"
)

// maxKeptDirSize is the size of the largest directory that is kept, in bytes. Directories do not shrink, and reading a large
// empty one takes longer than creating a new one.
const maxKeptDirSize = 64 << 10

// Skeleton is the part of a tree that stays when its content is deleted, by path relative to the tree.
type Skeleton map[string]identity

// identity changes when a file is replaced, or gets other permissions or a hard link.
type identity struct {
	inode          uint64
	mode, uid, gid uint32
	unusable       bool
}

func statIdentity(st *unix.Stat_t) identity {
	unusable := st.Nlink != 1
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		unusable = st.Size > maxKeptDirSize
	}
	return identity{st.Ino, st.Mode, st.Uid, st.Gid, unusable}
}

// NewSkeleton records the directory and the given paths below it, as they are now.
func NewSkeleton(dir string, paths []string) (Skeleton, error) {
	s := Skeleton{}
	for _, p := range append([]string{"."}, paths...) {
		var st unix.Stat_t
		if err := unix.Lstat(path.Join(dir, p), &st); err != nil {
			return nil, err
		}
		s[p] = statIdentity(&st)
	}
	return s, nil
}

var errChanged = errors.New("the skeleton has changed")

// Strip deletes everything below dir but the skeleton, and follows no links. It fails if a part of the skeleton is missing
// or has changed, apart from the content of files. The caller should then delete the whole tree.
func (s Skeleton) Strip(dir string) error {
	found, err := s.strip(unix.AT_FDCWD, dir, ".")
	if err == nil && found != len(s) {
		return errChanged
	}
	return err
}

// strip strips the part of the skeleton at rel, and returns the number of parts that it found.
func (s Skeleton) strip(parent int, name, rel string) (found int, err error) {
	var st unix.Stat_t
	if err := unix.Fstatat(parent, name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return 0, err
	}
	if current := statIdentity(&st); current != s[rel] || current.unusable {
		return 0, errChanged
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return 1, nil
	}
	fd, err := openDir(parent, name)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Close(fd) }()
	err = entries(fd, func(name string, maybeDir bool) error {
		child := path.Join(rel, name)
		if _, kept := s[child]; kept {
			n, err := s.strip(fd, name, child)
			found += n
			return err
		}
		if maybeDir {
			return remove(fd, name, true)
		}
		return unix.Unlinkat(fd, name, 0)
	})
	return found + 1, err
}
