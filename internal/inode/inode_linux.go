package inode

import (
	"io/fs"
	"syscall"
)

// Of returns the state of a file.
func Of(info fs.FileInfo) State {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return State{}
	}
	return State{Device: st.Dev, Number: st.Ino, Links: int(st.Nlink), Changed: st.Ctim.Nano()}
}
