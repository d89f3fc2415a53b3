package userfile

import "golang.org/x/sys/unix"

// Birth returns when a file was created, or 0 if that is unknown, and whether it has another name.
func Birth(path string) (nanos int64, linked bool) {
	var stat unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME|unix.STATX_NLINK, &stat)
	if err != nil || stat.Mask&unix.STATX_BTIME == 0 {
		return 0, false
	}
	return stat.Btime.Sec*1e9 + int64(stat.Btime.Nsec), stat.Nlink > 1
}
