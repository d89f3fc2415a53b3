package project

import (
	"io/fs"
	"syscall"
	"time"
)

// changeTime returns when a file was last written or renamed. Users cannot set it.
func changeTime(info fs.FileInfo) time.Time {
	st, _ := info.Sys().(*syscall.Stat_t)
	return time.Unix(st.Ctim.Unix())
}

// ownChangeTime is changeTime in nanoseconds, or 0 for a file with several names: adding or replacing another one changes it too.
func ownChangeTime(info fs.FileInfo) int64 {
	if st, _ := info.Sys().(*syscall.Stat_t); st.Nlink > 1 {
		return 0
	}
	return changeTime(info).UnixNano()
}
