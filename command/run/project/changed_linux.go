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
