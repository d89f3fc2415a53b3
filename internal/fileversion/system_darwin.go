package fileversion

import (
	"io/fs"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/inode"
)

// types has the names of file systems by their devices. Only commands run here, and they do not outlive a mount.
var types sync.Map

func hasWeakKey(path string, info fs.FileInfo, s State) bool {
	device := inode.Of(info).Device
	known, found := types.Load(device)
	if !found {
		var stat unix.Statfs_t
		if unix.Statfs(path, &stat) != nil {
			return true
		}
		known, _ = types.LoadOrStore(device, unix.ByteSliceToString(stat.Fstypename[:]))
	}
	name, _ := known.(string)
	return name == "msdos" || name == "exfat" || (name == "webdav" || strings.Contains(name, "fuse")) && s.Changed == s.Modified
}
