//go:build unix

package seal

import (
	"io/fs"
	"os"
	"syscall"
)

// IsPrivate reports whether a file with a key is closed to other users. A process without root can read a file of root only through its
// group, as with a Secret under the fsGroup of Kubernetes. So the group may then read it.
func IsPrivate(info fs.FileInfo) bool {
	others := fs.FileMode(0o077)
	if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Uid == 0 && os.Geteuid() != 0 {
		others = 0o037
	}
	return info.Mode()&others == 0
}
