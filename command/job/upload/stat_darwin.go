package upload

import (
	"io/fs"
	"os"
	"syscall"
)

// openFlags do not wait if a FIFO has replaced the file.
const openFlags = os.O_RDONLY | syscall.O_NONBLOCK

func statOf(info fs.FileInfo) fileStat {
	st := info.Sys().(*syscall.Stat_t)
	return fileStat{info.Size(), info.ModTime().UnixNano(), st.Ctimespec.Nano(), int64(st.Ino)}
}
