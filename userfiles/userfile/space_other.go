//go:build !linux && !darwin

package userfile

// FreeSpace returns how many bytes the user can add to a directory.
func FreeSpace(string) (bytes int64, known bool) { return 0, false }
