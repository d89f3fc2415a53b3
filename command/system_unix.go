//go:build unix

package command

import (
	"os"

	"golang.org/x/sys/unix"
)

// writable reports whether the user may create files in a folder.
func writable(dir string) bool { return unix.Access(dir, unix.W_OK|unix.X_OK) == nil }

// private reports whether only the user can read a file with this mode.
func private(mode uint32) bool { return mode&0o077 == 0 }

// endOfInput is the key that ends typed input.
const endOfInput = "Ctrl-D"

// readable reports whether a pipe has data now.
func readable(pipe *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(pipe.Fd()), Events: unix.POLLIN}}
	n, err := unix.Poll(fds, 0)
	return err == nil && n > 0 && fds[0].Revents&unix.POLLIN != 0
}
