package cmdline

import "syscall"

// Linux allows a quarter of the stack for arguments and variables, and at least minArgumentBytes. More than the usual
// maxArgumentBytes gains nothing.
const (
	minArgumentBytes = 128 << 10
	maxArgumentBytes = 2 << 20
)

// argumentLimit returns the bytes that the arguments and variables of a program may take.
func argumentLimit() int {
	var stack syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_STACK, &stack); err != nil {
		return minArgumentBytes
	}
	return int(max(minArgumentBytes, min(stack.Cur/4, maxArgumentBytes)))
}
