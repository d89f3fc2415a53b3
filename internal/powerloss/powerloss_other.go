//go:build !linux

package powerloss

import "time"

// BootTime returns the zero time: no task runs on this system.
func BootTime() time.Time { return time.Time{} }

// HasHole returns false.
func HasHole(string, int64) bool { return false }
