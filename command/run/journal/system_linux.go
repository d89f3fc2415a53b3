package journal

import (
	"io/fs"
	"syscall"
)

// noPoll saves the system calls with which Go detects that it cannot poll a file.
const noPoll = syscall.O_NONBLOCK

// inodeState returns the inode number and the change time of a file, which users cannot set.
func inodeState(info fs.FileInfo) (number uint64, changed int64) {
	st, _ := info.Sys().(*syscall.Stat_t)
	return st.Ino, st.Ctim.Nano()
}
