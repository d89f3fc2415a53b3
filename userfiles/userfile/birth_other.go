//go:build !linux && !darwin

package userfile

// Birth returns when a file was created, which is unknown on this system.
func Birth(string) (nanos int64, linked bool) { return 0, false }
