//go:build linux

package rmtree

import "golang.org/x/sys/unix"

// Empty reports whether an open directory has no entries.
func Empty(dir int) (bool, error) {
	if _, err := unix.Seek(dir, 0, unix.SEEK_SET); err != nil {
		return false, err
	}
	var buf [4096]byte
	for { // a signal can end a read after "." alone
		n, err := unix.Getdents(dir, buf[:])
		if err != nil {
			return false, err
		}
		if n == 0 {
			return true, nil
		}
		_, _, names := unix.ParseDirent(buf[:n], 1, nil)
		if len(names) > 0 {
			return false, nil
		}
	}
}
