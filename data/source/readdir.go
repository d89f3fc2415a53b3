//go:build linux

package source

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// direntBufferSize is the buffer size for a system call: about a thousand names.
	direntBufferSize = 64 << 10

	// minStatBatch is the fewest files of a directory that are worth another goroutine: about a millisecond of work.
	minStatBatch = 1024

	statxFields = unix.STATX_TYPE | unix.STATX_MODE | unix.STATX_SIZE | unix.STATX_MTIME | unix.STATX_CTIME | unix.STATX_INO
)

// readDir reads a directory of the source, with all fields of its entries.
func (s *fileSource) readDir(path string, scratch []byte) (*dirListing, error) {
	dir, err := s.dir.open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, true)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, items, err := readDirents(dir, scratch)
	if err != nil {
		return nil, err
	}
	batchSize := max(minStatBatch, (len(items)+runtime.GOMAXPROCS(0)-1)/runtime.GOMAXPROCS(0))
	var wg sync.WaitGroup
	errs := make([]error, (len(items)+batchSize-1)/batchSize)
	for n, part := 0, items; len(part) > 0; n++ {
		batch := part[:min(batchSize, len(part))]
		part = part[len(batch):]
		if len(part) == 0 {
			errs[n] = s.statAll(dir, path, names, batch)
			break
		}
		wg.Go(func() { errs[n] = s.statAll(dir, path, names, batch) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	l := &dirListing{names: unsafe.String(unsafe.SliceData(names), len(names)), items: items}
	l.items = slices.DeleteFunc(l.items, func(it dirEntry) bool { return it.kind == kindVanished })
	slices.SortFunc(l.items, func(a, b dirEntry) int {
		return strings.Compare(l.names[a.off:a.off+a.len], l.names[b.off:b.off+b.len])
	})
	return l, nil
}

// kindVanished marks a name that vanished after its directory was read.
const kindVanished = sheaf.EntryKind(0xff)

// Kinds that need a stat call.
const (
	kindLink    = sheaf.EntryKind(0)
	kindUnknown = sheaf.EntryKind(0xfe)
)

// readDirents reads the names of a directory and the kinds that the file system reports for them.
func readDirents(dir *os.File, scratch []byte) (names []byte, items []dirEntry, err error) {
	for {
		n, err := unix.Getdents(int(dir.Fd()), scratch)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return nil, nil, &os.PathError{Op: "read", Path: dir.Name(), Err: err}
		}
		if n == 0 {
			return names, items, nil
		}
		// struct linux_dirent64: inode 8, offset 8, record length 2, type 1, name.
		for rest := scratch[:n]; len(rest) > 0; {
			length := int(binary.NativeEndian.Uint16(rest[16:]))
			kind, name := rest[18], rest[19:length]
			name = name[:bytes.IndexByte(name, 0)]
			rest = rest[length:]
			if string(name) == "." || string(name) == ".." {
				continue
			}
			items = append(items, dirEntry{off: int32(len(names)), len: int32(len(name)), fileStat: fileStat{kind: direntKind(kind)}})
			names = append(append(names, name...), 0)
			if len(names) > maxNameBytes {
				return nil, nil, sheaf.TooLarge.New("the names of the directory " + strconv.Quote(dir.Name()) + " do not fit in memory").
					WithLimit("1 GiB").WithHint("spread the files over more directories")
			}
		}
	}
}

// maxNameBytes is the maximum number of bytes for the names of one directory. It fits the offset of a dirEntry.
const maxNameBytes = 1 << 30

func direntKind(t byte) sheaf.EntryKind {
	switch t {
	case unix.DT_UNKNOWN:
		return kindUnknown
	case unix.DT_LNK:
		return kindLink
	}
	return modeKind(uint32(t) << 12) // a dirent's type is the mode's, shifted
}

// statAll adds sizes and times to items, and resolves links.
func (s *fileSource) statAll(dir *os.File, path string, names []byte, items []dirEntry) error {
	fd := int(dir.Fd())
	for i := range items {
		it := &items[i]
		if it.kind == sheaf.EntryFile || it.kind == kindUnknown {
			st, err := statAt(fd, &names[it.off])
			if errors.Is(err, unix.ENOENT) {
				it.kind = kindVanished
				continue
			}
			if err != nil {
				return &os.PathError{Op: "stat", Path: joinPath(path, string(names[it.off:it.off+it.len])), Err: err}
			}
			it.fileStat = st
		}
		if it.kind == kindLink {
			it.fileStat = s.followLink(joinPath(path, string(names[it.off:it.off+it.len])))
		}
	}
	return nil
}

// statAt calls statx for a name that ends in NUL. It runs once for each listed file, so it avoids the copy of a
// string.
func statAt(fd int, name *byte) (fileStat, error) {
	var st unix.Statx_t
	for {
		_, _, errno := unix.Syscall6(unix.SYS_STATX, uintptr(fd), uintptr(unsafe.Pointer(name)),
			unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT|unix.AT_STATX_FORCE_SYNC, // another machine may have changed it
			statxFields, uintptr(unsafe.Pointer(&st)), 0)
		switch errno {
		case 0:
			return newLinuxStat(uint32(st.Mode), fileversion.State{Size: int64(st.Size), Modified: nanoseconds(st.Mtime),
				Changed: nanoseconds(st.Ctime), Inode: st.Ino}), nil
		case unix.EINTR:
			continue
		}
		return fileStat{}, errno
	}
}
