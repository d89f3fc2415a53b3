package userfile

import "golang.org/x/sys/unix"

// Birth returns when a file was created, or 0 if that is unknown, and whether it has another name.
func Birth(path string) (nanos int64, linked bool) {
	var stat unix.Stat_t
	if unix.Lstat(path, &stat) != nil {
		return 0, false
	}
	return max(stat.Btim.Nano(), 0), stat.Nlink > 1
}
