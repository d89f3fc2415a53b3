//go:build unix

package workload

import (
	"syscall"
)

// CallerUmask is read at the start, because reading it changes it for a moment.
var CallerUmask = func() int {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	return mask
}()
