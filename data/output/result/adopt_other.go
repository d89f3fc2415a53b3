//go:build !linux

package result

import (
	"os"
)

// Only Linux runs tasks, so elsewhere no output is on this machine.

func sameOwnership(_, _ *os.File, _, _ os.FileInfo) bool { return false }
