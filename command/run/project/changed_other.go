//go:build !linux

package project

import (
	"io/fs"
	"time"
)

// changeTime has only the modification time to go by.
func changeTime(info fs.FileInfo) time.Time { return info.ModTime() }
