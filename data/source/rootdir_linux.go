package source

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/sheaf"
)

// maxOpenAttempts is how many times an open is tried that fails because a parent directory is being renamed.
const maxOpenAttempts = 16

// kernelRoot is a rootDir enforced by the kernel, which rejects any path that leaves the directory (EXDEV).
type kernelRoot struct{ fd *os.File }

// openRoot opens the directory at path, which must not contain links.
func openRoot(path string) (rootDir, error) {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}
	fd, err := unix.Openat2(unix.AT_FDCWD, path, &how)
	if err == nil {
		return &kernelRoot{os.NewFile(uintptr(fd), path)}, nil
	}
	if !errors.Is(err, unix.ENOSYS) && !errors.Is(err, unix.EPERM) {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return openPortableRoot(path)
}

// Close closes the directory.
func (r *kernelRoot) Close() error { return r.fd.Close() }

func (r *kernelRoot) open(path string, flags int, noLinks bool) (*os.File, error) {
	how := unix.OpenHow{Flags: uint64(flags | unix.O_CLOEXEC), Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS}
	if noLinks {
		how.Resolve |= unix.RESOLVE_NO_SYMLINKS
	}
	for attempt := 0; ; attempt++ {
		fd, err := unix.Openat2(int(r.fd.Fd()), orDot(path), &how)
		switch {
		case err == nil && flags&unix.O_PATH == 0 && flags&unix.O_NONBLOCK != 0:
			// O_NONBLOCK was only needed to open FIFOs.
			f := os.NewFile(uintptr(fd), path)
			if err = unix.SetNonblock(fd, false); err != nil {
				f.Close()
				return nil, &os.PathError{Op: "open", Path: path, Err: err}
			}
			return f, nil
		case err == nil:
			return os.NewFile(uintptr(fd), path), nil
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.EAGAIN) && attempt < maxOpenAttempts:
			continue
		}
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
}

func (r *kernelRoot) lstat(path string) (fileStat, error) {
	return r.statWithFlags(path, unix.O_NOFOLLOW)
}

func (r *kernelRoot) stat(path string) (fileStat, error) { return r.statWithFlags(path, 0) }

func (r *kernelRoot) statWithFlags(path string, flags int) (fileStat, error) {
	f, err := r.open(path, unix.O_PATH|flags, false)
	if err != nil {
		return fileStat{}, err
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return fileStat{}, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	return newLinuxStat(st.Mode, fileversion.State{Size: st.Size, Modified: st.Mtim.Nano(), Changed: st.Ctim.Nano(), Inode: st.Ino}), nil
}

func newLinuxStat(mode uint32, s fileversion.State) fileStat {
	return fileStat{kind: modeKind(mode), size: s.Size, mtime: s.Modified, fileKey: fileKey{s.Key(), mode&0o111 != 0}}
}

func (r *kernelRoot) readlink(path string) (string, error) {
	f, err := r.open(path, unix.O_PATH|unix.O_NOFOLLOW, false)
	if err != nil {
		return "", err
	}
	defer f.Close()
	buf := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(int(f.Fd()), "", buf)
	if errors.Is(err, unix.ENOENT) { // the kernel's error for an empty path if the file is not a link
		err = unix.EINVAL
	}
	if err != nil {
		return "", err
	}
	return string(buf[:n]), nil
}

// modeKind returns the kind of a file by its stat mode, 0 for links.
func modeKind(mode uint32) sheaf.EntryKind {
	switch mode & unix.S_IFMT {
	case unix.S_IFREG:
		return sheaf.EntryFile
	case unix.S_IFDIR:
		return sheaf.EntryDir
	case unix.S_IFLNK:
		return 0
	case unix.S_IFIFO:
		return sheaf.EntryFIFO
	case unix.S_IFSOCK:
		return sheaf.EntrySocket
	}
	return sheaf.EntryDevice
}
