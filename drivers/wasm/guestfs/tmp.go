package guestfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	experimentalsys "github.com/tetratelabs/wazero/experimental/sys"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
)

const (
	tmpName = "tmp"
	// blockSize is what a new entry, or a write of one byte, may take on disk.
	blockSize = 4096
)

// Tmp is the private /tmp of one guest after another. Its directory exists only from its first use until Reset, so that guests without
// temporary files pay nothing. The client measures no directory for such guests, so Tmp counts the bytes itself.
type Tmp struct {
	dir  string
	root *os.Root // nil before the first use

	limit   int64 // in bytes; 0 for none
	used    int64 // an upper bound, which is measured again when it passes limit
	open    map[*file]bool
	wasFull bool
}

// NewTmp returns a Tmp whose directory is in parent.
func NewTmp(parent string) *Tmp {
	return &Tmp{dir: filepath.Join(parent, tmpName), open: map[*file]bool{}}
}

// SetLimit sets the bytes that the next guest may store; 0 is unlimited.
func (t *Tmp) SetLimit(bytes int64) { t.limit = bytes }

// Reset removes the files of a guest that has ended.
func (t *Tmp) Reset() error {
	if t.root == nil {
		return nil
	}
	_ = t.root.Close() // a directory has nothing to flush
	t.root, t.used, t.wasFull = nil, 0, false
	clear(t.open)
	return rmtree.Tree(t.dir)
}

// TakeFull reports whether an operation has failed at the limit since the last call. wazero's file systems cannot return ENOSPC.
func (t *Tmp) TakeFull() bool {
	wasFull := t.wasFull
	t.wasFull = false
	return wasFull
}

// ensure creates the directory. It fails if that of an earlier guest is still there.
func (t *Tmp) ensure() (*os.Root, error) {
	if t.root != nil {
		return t.root, nil
	}
	err := os.Mkdir(t.dir, dirMode)
	if err == nil {
		t.root, err = os.OpenRoot(t.dir)
	}
	return t.root, err
}

// reserve returns an error unless that many more bytes fit. t is nil outside of /tmp.
func (t *Tmp) reserve(bytes int) experimentalsys.Errno {
	if t == nil || t.limit == 0 {
		return 0
	}
	if t.used+int64(bytes) > t.limit {
		t.used = t.measure()
	}
	if t.used+int64(bytes) > t.limit {
		t.wasFull = true
		return experimentalsys.EIO
	}
	t.used += int64(bytes) + blockSize
	return 0
}

// measure returns the disk space of all files, including those that are deleted but still open.
func (t *Tmp) measure() (bytes int64) {
	seen := map[uint64]bool{}
	add := func(inode uint64, blocks int64) {
		if !seen[inode] {
			seen[inode] = true
			bytes += max(blocks*512, blockSize)
		}
	}
	_ = fs.WalkDir(t.root.FS(), ".", func(name string, entry fs.DirEntry, _ error) error { // only the guest changes it, and it is waiting
		if info, err := t.root.Lstat(name); err == nil && entry != nil {
			st := info.Sys().(*syscall.Stat_t)
			add(st.Ino, st.Blocks)
		}
		return nil
	})
	for f := range t.open {
		var st unix.Stat_t
		if unix.Fstat(f.fd, &st) == nil {
			add(st.Ino, st.Blocks)
		}
	}
	return bytes
}

// addTmp adds the private /tmp, unless a mount covers that path.
func (f *FS) addTmp(t *Tmp) {
	if t == nil || f.root.root != nil {
		return
	}
	if n := f.ensureChild(f.root, tmpName); n.root == nil {
		n.tmp, n.base = t, "."
	}
}

// prepareCreation is called before the guest creates an entry. If its working directory, the root, is an output, /tmp is part of that, as
// it is for programs that write tmp/ there. It is created when it is needed.
func (f *FS) prepareCreation(loc location) experimentalsys.Errno {
	if loc.mount == f.root && strings.HasPrefix(loc.rel, tmpName+"/") && f.root.root.Mkdir(tmpName, dirMode) == nil {
		f.createdTmp = true
	}
	return loc.mount.tmp.reserve(blockSize)
}
