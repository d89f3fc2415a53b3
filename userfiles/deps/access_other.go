//go:build !linux

package deps

// mayAccess reports true: tasks use copies of these files, and the upload reports those that it cannot read.
func mayAccess(string, uint32) bool { return true }
