package deliver

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// This file moves and copies files. One appears under its name only once it is complete.

// TempPrefix begins the names of temporary files and directories. They are no items, and do not travel.
const TempPrefix = ".sheaf-out-"

const ownerWrite = 0o200

// tempPath returns an unused path beside another.
func tempPath(beside string) string { return join(parent(beside), TempPrefix+rand.Text()) }

// Move is os.Rename for what a task has written, to a name that has nothing of the user's. It also moves read-only directories, files out
// of them, and files to another file system.
func Move(from, to string) error { return moveStaged(Host, from, to) }

func moveStaged(fsys FS, from, to string) error {
	err := fsys.Rename(from, to)
	if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EXDEV) {
		return err
	}
	info, statErr := fsys.Lstat(from)
	switch {
	case statErr != nil:
		return err
	case errors.Is(err, fs.ErrPermission):
		defer unlock(fsys, parent(from))()
		if info.IsDir() && fsys.Chmod(from, info.Mode()|ownerWrite) == nil { // its entry ".." changes
			defer func() { _ = fsys.Chmod(to, info.Mode()) }()
		}
		return fsys.Rename(from, to)
	case info.IsDir():
		return err
	}
	if err := copyFile(fsys, from, to, false); err != nil {
		return err
	}
	return fsys.Remove(from)
}

// copyFile replaces a name by a copy of a file or link, with its permissions and its time. If isDurable, it returns when the disk has that.
func copyFile(fsys FS, from, to string, isDurable bool) error {
	temp := tempPath(to)
	info, err := fsys.Lstat(from)
	switch {
	case err != nil:
		return err
	case info.Mode().IsRegular():
		if err = copyContent(fsys, from, temp, isDurable); err == nil {
			setAccess(fsys, temp, info.Mode(), info)
			_ = fsys.Chtimes(temp, info.ModTime(), info.ModTime()) // some shares let only their owner set it
		}
	default:
		var target string
		if target, err = fsys.Readlink(from); err == nil {
			err = fsys.Symlink(target, temp)
		}
	}
	if err == nil {
		err = fsys.Rename(temp, to)
	}
	if err != nil {
		_ = fsys.Remove(temp) // it may not exist
	}
	return err
}

func copyContent(fsys FS, from, to string, isDurable bool) error {
	in, err := open(fsys, from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := fsys.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(out, in); err == nil && isDurable {
		err = out.Sync()
	}
	return errors.Join(err, out.Close())
}

// StageLink creates a link beside a name, and returns its path.
func StageLink(target, beside string) (string, error) {
	temp := tempPath(beside)
	return temp, os.Symlink(target, temp)
}

// Unlock makes a read-only directory writable until restore is called. Only its owner can do that, so errors are left to the move.
func Unlock(dir string) (restore func()) { return unlock(Host, dir) }

func unlock(fsys FS, dir string) (restore func()) {
	info, err := fsys.Lstat(dir + "/.")
	if err != nil || info.Mode()&ownerWrite != 0 || fsys.Chmod(dir, info.Mode()|ownerWrite) != nil {
		return func() {}
	}
	return func() { _ = fsys.Chmod(dir, info.Mode()) }
}
