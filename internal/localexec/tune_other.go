//go:build !linux

package localexec

// Tune does nothing on this system.
func Tune() (undo func()) { return func() {} }
