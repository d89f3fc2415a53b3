//go:build !windows

package fileversion

import (
	"io/fs"

	"github.com/sheaf-run/agent/internal/inode"
)

func findState(_ string, info fs.FileInfo) State {
	s := inode.Of(info)
	return State{Size: info.Size(), Modified: info.ModTime().UnixNano(), Changed: s.Changed, Inode: s.Number}
}
