package durable

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
)

// Disk syncs the files of one owner, and counts the syncs. A nil Disk syncs without counting.
type Disk struct {
	temporary bool
	syncs     atomic.Int64
}

// Temporary returns the Disk of an owner whose files are deleted when this process ends. It never syncs: a sync saves
// data for a later process, and none will read these files.
func Temporary() *Disk { return &Disk{temporary: true} }

// IsTemporary reports whether d never syncs.
func (d *Disk) IsTemporary() bool { return d != nil && d.temporary }

// Syncs returns how many files, directories and file systems were synced.
func (d *Disk) Syncs() int64 { return d.syncs.Load() }

// Do calls sync, which syncs one file, unless d never syncs.
func (d *Disk) Do(sync func() error) error {
	if d.IsTemporary() {
		return nil
	}
	if d != nil {
		d.syncs.Add(1)
	}
	return sync()
}

// SyncDir makes the names in a directory durable.
func (d *Disk) SyncDir(dir string) error {
	if runtime.GOOS == "windows" || d.IsTemporary() { // Windows cannot sync directories
		return nil
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = d.Do(f.Sync)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil // a network file system, whose server does it
	}
	return errors.Join(err, f.Close())
}

// Rename renames a file, which must have been synced, and makes the new name durable.
func (d *Disk) Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return d.SyncDir(filepath.Dir(to))
}

// MkdirAll creates a directory and its missing parents, and makes their names durable.
func (d *Disk) MkdirAll(dir string, perm fs.FileMode) error {
	var missing []string
	for path := filepath.Clean(dir); ; path = filepath.Dir(path) {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
			break
		}
		missing = append(missing, path)
	}
	if err := os.MkdirAll(dir, perm); err != nil {
		return err
	}
	for _, path := range missing {
		if err := d.SyncDir(filepath.Dir(path)); err != nil {
			return err
		}
	}
	return nil
}

// WriteFile replaces a file atomically: after a power failure it has its old content or the new one. Only its owner
// can read it.
func (d *Disk) WriteFile(path string, data []byte) error {
	return d.Replace(path, bytes.NewReader(data), Options{})
}

// Options are the details of a replacement.
type Options struct {
	Mode     fs.FileMode // 0 for 0600
	Modified time.Time   // zero for now
	// Temp names the temporary file, if only one process replaces the file at a time. Kills then leave at most one behind.
	Temp string
}

// Replace writes a temporary file, and renames it to path.
func (d *Disk) Replace(path string, content io.Reader, o Options) error {
	temp := cmp.Or(o.Temp, filepath.Join(filepath.Dir(path), ".new-"+rand.Text()))
	f, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) && os.Remove(temp) == nil {
		f, err = os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	}
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, content); err == nil && o.Mode != 0 {
		err = f.Chmod(o.Mode)
	}
	if err == nil {
		err = d.Do(f.Sync)
	}
	if err = errors.Join(err, f.Close()); err == nil && !o.Modified.IsZero() {
		err = os.Chtimes(temp, o.Modified, o.Modified)
	}
	if err == nil {
		err = d.Rename(temp, path)
	}
	if err != nil {
		_ = os.Remove(temp) // it is gone if only the last sync failed
	}
	return err
}
