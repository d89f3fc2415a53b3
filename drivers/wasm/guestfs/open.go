package guestfs

import (
	"io/fs"
	"os"
	"strings"
	"syscall"

	experimentalsys "github.com/tetratelabs/wazero/experimental/sys"
)

// writeFlags contains the flags that need a writable mount. O_RDWR and O_WRONLY are values of the lowest bits.
const writeFlags = experimentalsys.O_RDWR | experimentalsys.O_WRONLY | experimentalsys.O_APPEND |
	experimentalsys.O_CREAT | experimentalsys.O_TRUNC

// OpenFile implements wazero's interface. It opens only files and directories.
func (f *FS) OpenFile(p string, flag experimentalsys.Oflag, _ fs.FileMode) (experimentalsys.File, experimentalsys.Errno) {
	if isNull(p) {
		return null{}, 0
	}
	loc, errno := f.resolve(p)
	if errno == experimentalsys.ENOENT && flag&experimentalsys.O_CREAT != 0 {
		return nil, experimentalsys.EROFS
	}
	if errno != 0 {
		return nil, errno
	}
	if loc.node != nil && !loc.node.isFile {
		return openNode(loc, flag)
	}
	if flag&writeFlags != 0 && loc.mount.readOnly {
		return nil, experimentalsys.EROFS
	}
	if flag&experimentalsys.O_NOFOLLOW != 0 {
		if info, err := loc.mount.root.Lstat(loc.rel); err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return nil, experimentalsys.ELOOP
		}
	}
	if flag&experimentalsys.O_CREAT != 0 {
		if errno := f.prepareCreation(loc); errno != 0 {
			return nil, errno
		}
	}
	h, err := loc.mount.root.OpenFile(loc.rel, hostFlags(flag), fileMode)
	if err != nil {
		return nil, toErrno(err)
	}
	info, err := h.Stat()
	if err == nil {
		switch {
		case info.IsDir():
			return &dir{host: h}, 0
		case !info.Mode().IsRegular():
			err = syscall.EACCES
		case strings.HasSuffix(p, "/"):
			err = syscall.ENOTDIR
		}
	}
	if err != nil {
		h.Close()
		return nil, toErrno(err)
	}
	return newFile(h, flag, loc.mount.tmp), 0
}

// openNode opens a directory of the tree. If mounts are nested, it has the entries of the outer mount and of
// the tree.
func openNode(loc location, flag experimentalsys.Oflag) (experimentalsys.File, experimentalsys.Errno) {
	if flag&experimentalsys.O_EXCL != 0 && flag&experimentalsys.O_CREAT != 0 {
		return nil, experimentalsys.EEXIST
	}
	if flag&writeFlags != 0 {
		return nil, experimentalsys.EISDIR
	}
	d := &dir{node: loc.node}
	if loc.mount == nil {
		return d, 0
	}
	h, err := loc.mount.root.OpenFile(loc.rel, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil && loc.node.root != nil {
		return nil, toErrno(err)
	}
	if err == nil {
		d.host = h
	}
	return d, 0
}

// hostFlags translates flags. It sets O_NONBLOCK, so that a FIFO in a mount cannot block the guest before it
// is rejected.
func hostFlags(flag experimentalsys.Oflag) int {
	host := syscall.O_NONBLOCK
	switch {
	case flag&experimentalsys.O_RDWR != 0:
		host |= os.O_RDWR
	case flag&experimentalsys.O_WRONLY != 0:
		host |= os.O_WRONLY
	}
	for _, f := range []struct {
		guest experimentalsys.Oflag
		host  int
	}{
		{experimentalsys.O_APPEND, os.O_APPEND},
		{experimentalsys.O_CREAT, os.O_CREATE},
		{experimentalsys.O_EXCL, os.O_EXCL},
		{experimentalsys.O_TRUNC, os.O_TRUNC},
		{experimentalsys.O_DIRECTORY, syscall.O_DIRECTORY},
		{experimentalsys.O_SYNC, os.O_SYNC},
		{experimentalsys.O_DSYNC, syscall.O_DSYNC},
	} {
		if flag&f.guest != 0 {
			host |= f.host
		}
	}
	return host
}
