package s3

import (
	"fmt"
	"os"
)

// fileState returns a string that changes when a file is written or replaced.
func fileState(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.Size(), info.ModTime().UnixNano())
}
