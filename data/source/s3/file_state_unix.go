//go:build unix

package s3

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// fileState returns a string that changes when a file is written or replaced.
func fileState(path string) string {
	var s unix.Stat_t
	if unix.Stat(path, &s) != nil {
		return ""
	}
	return fmt.Sprint(s.Ino, s.Size, s.Ctim)
}
