//go:build !linux

package deps

// noPoll is a flag for opening files that only Linux needs.
const noPoll = 0

// mayAccess reports true: tasks use copies of these files, and the upload reports those that it cannot read.
func mayAccess(string, uint32) bool { return true }
