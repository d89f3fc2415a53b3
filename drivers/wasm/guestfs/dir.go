package guestfs

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"os"

	experimentalsys "github.com/tetratelabs/wazero/experimental/sys"
	"github.com/tetratelabs/wazero/sys"
	"golang.org/x/sys/unix"
)

// dirBuffer is how much of a directory is read per call: a few hundred entries.
const dirBuffer = 16 << 10

// dir is an open directory of a mount, of the tree, or of both if a mount is within another.
type dir struct {
	experimentalsys.DirFile

	node     *node    // nil below the top of a mount
	host     *os.File // nil above the mounts
	closed   bool
	started  bool // the tree's entries were returned
	eof      bool // all entries of the host were read
	buffered []experimentalsys.Dirent
	buf      []byte
}

var _ experimentalsys.File = (*dir)(nil)

// Stat implements wazero's interface, as do the methods below.
func (d *dir) Stat() (sys.Stat_t, experimentalsys.Errno) {
	switch {
	case d.closed:
		return sys.Stat_t{}, experimentalsys.EBADF
	case d.node != nil && d.node.root == nil:
		return d.node.stat(), 0
	}
	info, err := d.host.Stat()
	if err != nil {
		return sys.Stat_t{}, toErrno(err)
	}
	return sys.NewStat_t(info), 0
}

func (d *dir) Dev() (uint64, experimentalsys.Errno) {
	st, errno := d.Stat()
	return st.Dev, errno
}

func (d *dir) Ino() (sys.Inode, experimentalsys.Errno) {
	st, errno := d.Stat()
	return st.Ino, errno
}

// Seek returns to the start, the only offset that it supports.
func (d *dir) Seek(offset int64, whence int) (int64, experimentalsys.Errno) { //nolint:govet // the signature is wazero's
	switch {
	case d.closed:
		return 0, experimentalsys.EBADF
	case offset != 0 || whence != 0:
		return 0, experimentalsys.EINVAL
	}
	d.started, d.eof, d.buffered = false, false, nil
	if d.host != nil {
		if _, err := unix.Seek(int(d.host.Fd()), 0, 0); err != nil {
			return 0, toErrno(err)
		}
	}
	return 0, 0
}

// Readdir returns up to n entries, or all if n < 1. It returns fewer than n only at the end.
func (d *dir) Readdir(n int) ([]experimentalsys.Dirent, experimentalsys.Errno) {
	if d.closed {
		return nil, experimentalsys.EBADF
	}
	if !d.started {
		d.started = true
		d.buffered = d.treeEntries()
	}
	for (n < 1 || len(d.buffered) < n) && !d.eof {
		if d.host == nil {
			d.eof = true
		} else if err := d.fill(); err != nil {
			return nil, toErrno(err)
		}
	}
	if n < 1 || n > len(d.buffered) {
		n = len(d.buffered)
	}
	entries := d.buffered[:n:n]
	d.buffered = d.buffered[n:]
	return entries, 0
}

func (d *dir) treeEntries() []experimentalsys.Dirent {
	if d.node == nil {
		return nil
	}
	entries := make([]experimentalsys.Dirent, len(d.node.children))
	for i, c := range d.node.children {
		entries[i] = experimentalsys.Dirent{Ino: c.inode(), Name: c.name, Type: fs.ModeDir}
		if c.isFile {
			entries[i].Type = 0
		}
	}
	return entries
}

// fill reads more of the host's entries. Unlike os.File it returns inode numbers without a stat of each
// entry. For the layout see linux_dirent64 in getdents64(2).
func (d *dir) fill() error {
	if d.buf == nil {
		d.buf = make([]byte, dirBuffer)
	}
	fd := int(d.host.Fd())
	n, err := unix.Getdents(fd, d.buf)
	if err != nil {
		return err
	}
	d.eof = n <= 0
	for b := d.buf[:max(n, 0)]; len(b) > 19; {
		ino, length, typ := binary.NativeEndian.Uint64(b), binary.NativeEndian.Uint16(b[16:]), b[18]
		raw, _, _ := bytes.Cut(b[19:length], []byte{0})
		name := string(raw)
		b = b[length:]
		if name == "." || name == ".." || d.node != nil && d.node.child(name) != nil {
			continue
		}
		d.buffered = append(d.buffered, experimentalsys.Dirent{Ino: ino, Name: name, Type: entryType(fd, name, typ)})
	}
	return nil
}

// entryType queries the file system for the type if the directory entry lacks it.
func entryType(fd int, name string, typ byte) fs.FileMode {
	if typ == unix.DT_UNKNOWN {
		var st unix.Stat_t
		if unix.Fstatat(fd, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil {
			typ = byte(st.Mode & unix.S_IFMT >> 12)
		}
	}
	switch typ {
	case unix.DT_DIR:
		return fs.ModeDir
	case unix.DT_REG:
		return 0
	case unix.DT_LNK:
		return fs.ModeSymlink
	}
	return fs.ModeIrregular
}

func (d *dir) Sync() experimentalsys.Errno     { return 0 }
func (d *dir) Datasync() experimentalsys.Errno { return 0 }

func (d *dir) Utimens(int64, int64) experimentalsys.Errno { return experimentalsys.EPERM }

func (d *dir) Close() experimentalsys.Errno {
	if d.closed {
		return 0
	}
	d.closed = true
	if d.host == nil {
		return 0
	}
	return toErrno(d.host.Close())
}
