//go:build !linux

package deliver

import "io/fs"

// writers cannot find the processes that have a file open.
type writers struct{}

func (*writers) has(FS, string, fs.FileInfo) (isOpen, isCertain bool) { return false, false }
