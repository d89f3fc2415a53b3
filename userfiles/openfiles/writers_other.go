//go:build !linux

package openfiles

// Writers cannot find the processes that have a file open.
type Writers struct{}

func (*Writers) has(string) (open, certain bool) { return false, false }
