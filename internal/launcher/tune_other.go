//go:build !linux

package launcher

// Tune does nothing on this system.
func Tune() (undo func()) { return func() {} }
