package diskgc

import (
	"fmt"

	"golang.org/x/sys/windows"
)

// Measure reads the usage of a directory's file system.
func Measure(dir string) (Usage, error) {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return Usage{}, fmt.Errorf("measure the disk of %s: %w", dir, err)
	}
	var mine, size, free uint64
	if err := windows.GetDiskFreeSpaceEx(name, &mine, &size, &free); err != nil {
		return Usage{}, fmt.Errorf("measure the disk of %s: %w", dir, err)
	}
	return Usage{Bytes: int64(size - free), FreeBytes: int64(mine)}, nil
}
