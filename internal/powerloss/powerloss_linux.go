package powerloss

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// BootTime returns when this machine started, or the zero time.
func BootTime() time.Time {
	var uptime unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) != nil {
		return time.Time{}
	}
	return time.Now().Add(-time.Duration(uptime.Nano()))
}

// HasHole reports whether a regular file of this size has a range for which the disk has no data.
func HasHole(path string, size int64) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // only read
	// An allocated range counts as data while its zeros are in the cache.
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	hole, err := f.Seek(0, unix.SEEK_HOLE)
	return err == nil && hole < size
}
