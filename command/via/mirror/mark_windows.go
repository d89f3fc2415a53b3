package mirror

import "io/fs"

// mark returns 0: a listing has neither a change time nor the number of a file.
func mark(fs.FileInfo) uint64 { return 0 }
