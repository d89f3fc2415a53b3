// Package durable makes the names of files survive a power failure. Syncing a file saves its content, but its name is in
// a directory, which has to be synced as well. A [Disk] leaves all this out for files that nobody will read after a
// power failure.
package durable

import (
	"bytes"
	"io"
	"io/fs"
)

// defaultDisk is the Disk of owners that do not count their syncs.
var defaultDisk *Disk

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error { return defaultDisk.SyncDir(dir) }

// Rename renames a file, which must have been synced, and makes the new name durable.
func Rename(from, to string) error { return defaultDisk.Rename(from, to) }

// MkdirAll creates a directory and its missing parents, and makes their names durable.
func MkdirAll(dir string, perm fs.FileMode) error { return defaultDisk.MkdirAll(dir, perm) }

// WriteFile replaces a file atomically and durably. Only its owner can read it.
func WriteFile(path string, data []byte) error { return defaultDisk.WriteFile(path, data) }

// Replace replaces a file atomically, without a sync: it outlasts a crash of the process, but not a power failure. Only its owner can
// read it, and only one process may replace it at a time.
func Replace(path string, data []byte) error {
	return ReplaceWith(path, bytes.NewReader(data), Options{Temp: path + ".new"})
}

// ReplaceWith is like [Disk.Replace], without a sync.
func ReplaceWith(path string, content io.Reader, o Options) error {
	return Temporary().Replace(path, content, o)
}
