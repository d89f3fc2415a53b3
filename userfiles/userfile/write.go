// Package userfile reads and writes the files that users name on the command line, without destroying their data.
package userfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// headBytes is how much of a file is needed to recognize its kind, even if it is compressed.
const headBytes = 64 << 10

// Replace writes a file atomically: it appears only once write has succeeded. It overwrites an empty file, or one of the same kind, as
// recognized by its first bytes; any other was probably named by accident. A symbolic link is followed, and a pipe or device receives the
// content.
func Replace(name string, mode fs.FileMode, kind string, recognize func(head []byte) bool, write func(*os.File) error) error {
	target, err := replaceable(name, kind, recognize)
	if err != nil {
		return err
	}
	dir := os.TempDir()
	if target != "" {
		dir = filepath.Dir(target)
	}
	f, err := os.CreateTemp(dir, ".sheaf-*")
	if err != nil {
		return sheaf.Invalid.Errorf("write the %s to %q: %v", kind, name, errors.Unwrap(err))
	}
	defer func() { // after the rename, both fail harmlessly
		_ = f.Close()
		_ = os.Remove(f.Name())
	}()
	if err := write(f); err != nil {
		return err
	}
	if target == "" {
		err = copyToStream(f, name)
	} else {
		err = commit(f, target, mode)
	}
	if err != nil {
		return fmt.Errorf("write the %s to %q: %w", kind, name, err)
	}
	return nil
}

// WritePrivate atomically replaces a file, whatever it contains, by one that only the user can read.
func WritePrivate(name, kind, content string) error {
	return Replace(name, 0o600, kind, func([]byte) bool { return true }, func(f *os.File) error {
		_, err := f.WriteString(content)
		return err
	})
}

// replaceable returns the file that Replace may rename over, or "" if name is a pipe or a device.
func replaceable(name, kind string, recognize func(head []byte) bool) (target string, err error) {
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return name, nil
	case err != nil:
		return "", sheaf.Invalid.Errorf("write the %s: %v", kind, err)
	case info.IsDir():
		return "", sheaf.Invalid.Errorf("write the %s to %q: it is a folder\nname a file", kind, name)
	case !info.Mode().IsRegular():
		return "", nil
	}
	head, err := ReadFile(name, headBytes)
	if err == nil {
		target, err = filepath.EvalSymlinks(name)
	}
	if err != nil {
		return "", sheaf.Invalid.Errorf("write the %s: %v", kind, err)
	}
	if len(head) > 0 && !recognize(head) {
		return "", sheaf.Invalid.Errorf("write the %s to %q: the file exists, and is not a %s\nname another file, or remove it first",
			kind, name, kind)
	}
	return target, nil
}

func commit(f *os.File, target string, mode fs.FileMode) error {
	if err := errors.Join(f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return durable.Rename(f.Name(), target)
}

func copyToStream(src *os.File, name string) error {
	if _, err := src.Seek(0, io.SeekStart); err != nil {
		return err
	}
	dst, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src)
	return errors.Join(err, dst.Close())
}

// Rewrite replaces the content of a small file in place, so that it keeps its owner, mode and links. It first writes the part by which the
// file grows, so a full disk leaves the old content intact.
func Rewrite(name string, content []byte) (err error) {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err := f.Write(content[min(size, int64(len(content))):]); err != nil {
		return errors.Join(err, f.Truncate(size))
	}
	if _, err := f.WriteAt(content, 0); err != nil {
		return err
	}
	return f.Truncate(int64(len(content)))
}

// Create writes a new file durably. If the file exists, the error suggests the remedy.
func Create(path string, data []byte, mode os.FileMode, remedy string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return sheaf.Invalid.Errorf("%s already exists: %s", path, remedy)
	}
	if err != nil {
		return sheaf.Invalid.Errorf("write %s: %v", path, err)
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(path))); err != nil {
		return fmt.Errorf("write %s: %w", path, errors.Join(err, os.Remove(path)))
	}
	return nil
}
