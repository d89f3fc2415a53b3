//go:build unix

package run

import "syscall"

// callerUmask is read at the start, because reading it changes it for a moment.
var callerUmask = func() int {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	return mask
}()
