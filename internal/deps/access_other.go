//go:build !linux

package deps

import "io/fs"

// noPoll is a flag for opening files that only Linux needs.
const noPoll = 0

// inodeState has only the modification time to go by.
func inodeState(info fs.FileInfo) (number uint64, changed int64) { return 0, info.ModTime().UnixNano() }

// mayAccess reports true: tasks use copies of these files, and the upload reports those that it cannot read.
func mayAccess(string, uint32) bool { return true }
