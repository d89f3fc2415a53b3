package rmtree

import "golang.org/x/sys/unix"

// Empty reports whether an open directory has no entries.
func Empty(dir int) (bool, error) {
	if _, err := unix.Seek(dir, 0, unix.SEEK_SET); err != nil {
		return false, err
	}
	var buf [4096]byte
	n, err := unix.Getdents(dir, buf[:])
	if err != nil {
		return false, err
	}
	_, _, names := unix.ParseDirent(buf[:n], 1, nil)
	return len(names) == 0, nil
}
