package mirror

import (
	"io/fs"
	"syscall"

	"github.com/sheaf-run/agent/internal/deps"
)

func mark(info fs.FileInfo) uint64 {
	st, _ := info.Sys().(*syscall.Stat_t)
	return deps.Mix(st.Ino, uint64(st.Ctim.Nano()))
}
