//go:build !linux

package intact

import (
	"io/fs"
	"os"
	"time"
)

// Only Linux has clients, and so stored files.

func clone(_, _ *os.File) bool { return false }

func setTime(*os.File, time.Time) bool { return false }

func hasHoles(fs.FileInfo) bool { return true }
