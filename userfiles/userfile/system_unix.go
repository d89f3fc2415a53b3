//go:build unix

package userfile

import (
	"os"

	"golang.org/x/sys/unix"
)

// IsWritable reports whether the user may create files in a directory.
func IsWritable(dir string) bool { return unix.Access(dir, unix.W_OK|unix.X_OK) == nil }

// IsPrivate reports whether only the user can read a file with this mode.
func IsPrivate(mode uint32) bool { return mode&0o077 == 0 }

// EOFKey is the key that ends typed input.
const EOFKey = "Ctrl-D"

// HasData reports whether a pipe has data now.
func HasData(pipe *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(pipe.Fd()), Events: unix.POLLIN}}
	n, err := unix.Poll(fds, 0)
	return err == nil && n > 0 && fds[0].Revents&unix.POLLIN != 0
}
