package trace

import (
	"bytes"
	"encoding/binary"
	"path/filepath"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// firstRead is the number of bytes that suffices for most paths.
const firstRead = 256

// tracee is a thread that is stopped at a system call.
type tracee struct {
	pid int
	buf *[unix.PathMax]byte
	// hasDied, if set, reports whether the thread no longer waits in its call, so that pid may be that of another.
	hasDied func() bool
}

func (t tracee) isGone() bool { return t.hasDied != nil && t.hasDied() }

func (t tracee) procPath(name string) string { return "/proc/" + strconv.Itoa(t.pid) + "/" + name }

// read returns up to size bytes of the tracee's memory. They are valid until the next use of the tracee.
func (t tracee) read(address uint64, size int) ([]byte, error) {
	// Only whole vectors are promised, so a string at the end of a mapping needs a vector that ends with its page.
	const page = 4096
	first := min(size, page-int(address%page))
	remote := []unix.RemoteIovec{{Base: uintptr(address), Len: first}, {Base: uintptr(address) + uintptr(first), Len: size - first}}
	local := []unix.Iovec{{Base: &t.buf[0]}}
	local[0].SetLen(size)
	n, err := unix.ProcessVMReadv(t.pid, local, remote, 0)
	if t.isGone() {
		return nil, unix.ESRCH
	}
	return t.buf[:max(n, 0)], err
}

// write writes to the tracee's memory. If that fails, the tracee has exited or has passed an invalid address.
func (t tracee) write(address uint64, data []byte) {
	local := []unix.Iovec{{Base: unsafe.SliceData(data)}}
	local[0].SetLen(len(data))
	_, _ = unix.ProcessVMWritev(t.pid, local, []unix.RemoteIovec{{Base: uintptr(address), Len: len(data)}}, 0)
}

func (t tracee) readString(address uint64) (string, error) {
	for _, size := range [...]int{firstRead, len(t.buf)} {
		data, err := t.read(address, size)
		if err != nil {
			return "", err
		}
		if end := bytes.IndexByte(data, 0); end >= 0 {
			return string(data[:end]), nil
		}
	}
	return "", unix.ENAMETOOLONG
}

// readWord returns 0 after an error.
func (t tracee) readWord(address uint64) uint64 {
	if data, _ := t.read(address, 8); len(data) == 8 {
		return binary.NativeEndian.Uint64(data)
	}
	return 0
}

// descriptorLink returns the link below /proc/PID for an open file, or for the working directory with AT_FDCWD.
func descriptorLink(fd int) string {
	if fd == unix.AT_FDCWD {
		return "cwd"
	}
	return "fd/" + strconv.Itoa(fd)
}

// linkedPath returns the path that a link below /proc/PID leads to. It is "" for a pipe, a socket, or a file that has no name any more.
func (t tracee) linkedPath(link string) (string, error) {
	path, err := t.readLink(link)
	if !filepath.IsAbs(path) || strings.HasSuffix(path, " (deleted)") {
		return "", err
	}
	return path, nil
}

func (t tracee) readLink(name string) (string, error) {
	n, err := unix.Readlink(t.procPath(name), t.buf[:])
	return string(t.buf[:max(n, 0)]), err
}

// isPython reports whether the tracee is a Python interpreter.
func (t tracee) isPython() bool {
	program, _ := t.readLink("exe") // then it is taken for another program
	name := filepath.Base(program)
	return strings.HasPrefix(name, "python") || strings.HasPrefix(name, "pypy")
}
