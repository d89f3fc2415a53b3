// Package inode reads the attributes of a file that [fs.FileInfo] leaves to the system.
package inode

import (
	"io/fs"
	"runtime"
)

// State identifies a file, and changes whenever the file does. What the system does not report is 0.
type State struct {
	Device, Number uint64
	Links          int // how many names the file has
	// Changed is when the file was last written or renamed, or its attributes were set, in ns since 1970. Users cannot set it.
	Changed int64
}

// Version returns the number and the change time of a file on Linux, and elsewhere 0 and its modification time. Stored stamps have these
// values, so they must stay as they are on macOS too.
func Version(info fs.FileInfo) (number uint64, changed int64) {
	if runtime.GOOS != "linux" {
		return 0, info.ModTime().UnixNano()
	}
	state := Of(info)
	return state.Number, state.Changed
}

// ChangeTime returns the time of [Version].
func ChangeTime(info fs.FileInfo) int64 {
	_, changed := Version(info)
	return changed
}
