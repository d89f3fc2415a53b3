//go:build !linux

package netfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

func isNetworkType(uint32) bool { return false }

func findType(string) uint32 { return 0 }

// MountPoint returns the directory of a path, which stands for its file system in messages.
func MountPoint(path string) string { return filepath.Dir(path) }

func device(fs.FileInfo) uint64 { return 0 }

func refresh(string, bool) bool { return true }

func openLocalProbe() (*os.File, error) { return nil, errors.ErrUnsupported }

// Touch sets the modification time of a file.
func Touch(path string) error { return os.Chtimes(path, time.Time{}, time.Now()) }

func describeMount(uint64) (kind, options string) { return "", "" }

// IsAnyMounted reports whether this machine may have a network file system that this package recognizes.
func IsAnyMounted() bool { return false }
