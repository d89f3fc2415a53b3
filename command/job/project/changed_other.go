//go:build !linux

package project

import (
	"io/fs"
	"time"
)

// changeTime has only the modification time to go by.
func changeTime(info fs.FileInfo) time.Time { return info.ModTime() }

// ownChangeTime returns 0: the time is unknown.
func ownChangeTime(fs.FileInfo) int64 { return 0 }
