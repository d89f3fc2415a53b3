//go:build !linux

package journal

import "io/fs"

// noPoll is a flag for opening files that only Linux needs.
const noPoll = 0

// inodeState has only the modification time to go by.
func inodeState(info fs.FileInfo) (number uint64, changed int64) { return 0, info.ModTime().UnixNano() }
