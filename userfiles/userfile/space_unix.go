//go:build linux || darwin

package userfile

import "golang.org/x/sys/unix"

// FreeSpace returns how many bytes the user can add to a directory.
func FreeSpace(dir string) (bytes int64, known bool) {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return 0, false
	}
	return int64(st.Bavail * uint64(st.Bsize)), true
}
