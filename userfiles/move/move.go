// Package move has the operations that put a task's file into the user's directory. A file appears under its name only once it is complete.
package move

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// TempPrefix begins the names of temporary files and directories. They are no items, and do not travel.
const TempPrefix = ".sheaf-out-"

const ownerWrite = 0o200

// Rename is like os.Rename. It also moves read-only directories, files out of them, and regular files to another file system.
func Rename(from, to string) error {
	err := os.Rename(from, to)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return renameReadOnly(from, to)
	case errors.Is(err, syscall.EXDEV) && isRegular(from):
		if err := copyFile(from, to, false); err != nil {
			return err
		}
		return os.Remove(from)
	}
	return err
}

func isRegular(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode().IsRegular()
}

func renameReadOnly(from, to string) error {
	_ = os.Chmod(filepath.Dir(from), 0o700) // the rename reports errors
	info, err := os.Lstat(from)
	if err == nil && info.IsDir() && os.Chmod(from, info.Mode()|ownerWrite) == nil {
		defer func() { _ = os.Chmod(to, info.Mode()) }()
	}
	return os.Rename(from, to)
}

// CopyDurably copies a file with its permissions and its time, and returns when the disk has the content.
func CopyDurably(from, to string) error { return copyFile(from, to, true) }

// copyFile replaces a file by a copy of another, which appears only once it is complete.
func copyFile(from, to string, sync bool) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := os.CreateTemp(filepath.Dir(to), TempPrefix)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(out.Name()) }() // it is gone after the rename
	if _, err = io.Copy(out, in); err == nil && sync {
		err = out.Sync()
	}
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	// Some shares let only their owner set these.
	_ = os.Chmod(out.Name(), info.Mode())
	_ = os.Chtimes(out.Name(), info.ModTime(), info.ModTime())
	return os.Rename(out.Name(), to)
}

// Symlink creates a link, or replaces a file by one. That file stays if no link can be created. modified is in nanoseconds since 1970, and
// 0 means now.
func Symlink(target, name string, modified int64) error {
	existing, _ := os.Readlink(name)         // "" for other files
	if existing == target && modified != 0 { // a new link would change the time of its directory
		setLinkTime(name, modified)
		return nil
	}
	temporary := filepath.Join(filepath.Dir(name), TempPrefix+rand.Text())
	if err := os.Symlink(target, temporary); err != nil {
		return err
	}
	defer os.Remove(temporary) // it is gone after the rename
	if modified != 0 {
		setLinkTime(temporary, modified)
	}
	return os.Rename(temporary, name)
}

// Unlock makes a read-only directory writable until restore is called. Only its owner can do that, so errors are left to the move.
func Unlock(dir string) (restore func()) {
	info, err := os.Stat(dir)
	if err != nil || info.Mode()&ownerWrite != 0 || os.Chmod(dir, info.Mode()|ownerWrite) != nil {
		return func() {}
	}
	return func() { _ = os.Chmod(dir, info.Mode()) }
}

// Digest returns the SHA-256 of a file in hexadecimal, or "" if it is not a regular file that can be read.
func Digest(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return ""
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// SameContent reports whether two paths are regular files that are known to have the same content.
func SameContent(a, b string) bool {
	infoA, errA := os.Lstat(a)
	infoB, errB := os.Lstat(b)
	if errA != nil || errB != nil || !infoA.Mode().IsRegular() || !infoB.Mode().IsRegular() || infoA.Size() != infoB.Size() {
		return false
	}
	fileA, errA := os.Open(a)
	fileB, errB := os.Open(b)
	defer func() { _, _ = fileA.Close(), fileB.Close() }() // only read; Close accepts nil
	return errA == nil && errB == nil && sameBytes(fileA, fileB)
}

// sameBytes stops at the first difference.
func sameBytes(a, b io.Reader) bool {
	const blockBytes = 32 << 10
	blockA, blockB := make([]byte, blockBytes), make([]byte, blockBytes)
	for {
		n, errA := io.ReadFull(a, blockA)
		m, errB := io.ReadFull(b, blockB)
		if !bytes.Equal(blockA[:n], blockB[:m]) {
			return false
		}
		if n == 0 {
			return errors.Is(errA, io.EOF) && errors.Is(errB, io.EOF)
		}
	}
}
