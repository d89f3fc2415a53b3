//go:build !linux

package netfs

import (
	"errors"
	"io/fs"
	"os"
	"time"
)

func hasNetworkType(string) bool { return false }

func device(fs.FileInfo) uint64 { return 0 }

func refresh(string, bool) bool { return true }

func openLocalProbe() (*os.File, error) { return nil, errors.ErrUnsupported }

// Touch sets the modification time of a file.
func Touch(path string) error { return os.Chtimes(path, time.Time{}, time.Now()) }

func describeMount(uint64) (kind, options string) { return "", "" }

// IsAnyMounted reports whether this machine may have a network file system that this package recognizes.
func IsAnyMounted() bool { return false }
