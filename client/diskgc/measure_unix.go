//go:build unix

package diskgc

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Measure reads the usage of a directory's file system.
func Measure(dir string) (Usage, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return Usage{}, fmt.Errorf("measure the disk of %s: %w", dir, err)
	}
	block := int64(st.Bsize) //nolint:unconvert // it is an int64 only on Linux
	return Usage{
		Bytes: int64(st.Blocks-st.Bfree) * block, FreeBytes: int64(st.Bavail) * block,
		Files: int64(st.Files - st.Ffree), FreeFiles: int64(st.Ffree),
	}, nil
}
