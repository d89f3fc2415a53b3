package deliver

import (
	"errors"
	"io/fs"
	"path"

	"github.com/sheaf-run/agent/internal/inode"
)

// This file keeps files from becoming readable or writable for more people. Some file systems have no modes, so no error of chmod counts.

var errTaken = errors.New("the name is in use")

// Narrow returns a mode without the permissions that the group and others do not have in an old one.
func Narrow(mode, old fs.FileMode) fs.FileMode {
	if old.IsDir() {
		return mode &^ (^old & 0o077)
	}
	denied := ^old & 0o066
	return mode &^ (denied | denied&0o044>>2) // who may not read may not execute
}

// KeepPrivate makes a staged file or directory no more open than the one that it replaces. Either may be absent.
func KeepPrivate(fsys FS, old, staged string) error {
	before, err := lstat(fsys, old)
	if before == nil {
		return err
	}
	now, err := lstat(fsys, staged)
	if now == nil || now.Mode().Type() != before.Mode().Type() || !now.IsDir() && !now.Mode().IsRegular() {
		return err
	}
	mode := Narrow(now.Mode(), before.Mode())
	needsGroup := inode.Group(now) != inode.Group(before) && mode != withoutGroup(mode)
	if mode == now.Mode() && !needsGroup {
		return nil
	}
	if !now.IsDir() && inode.Of(now).Links > 1 { // the other name may be an input, or a stored output
		if err := copyFile(fsys, staged, staged, false); err != nil {
			return err
		}
	}
	setAccess(fsys, staged, mode, before)
	return nil
}

// withoutGroup returns a mode in which the group does not matter: it and others have only what both had.
func withoutGroup(mode fs.FileMode) fs.FileMode {
	common := mode >> 3 & mode & 0o7
	return mode&^0o77 | common<<3 | common
}

// setAccess gives a file a mode, and the group of a model. If that is impossible, nobody gains a permission.
func setAccess(fsys FS, name string, mode fs.FileMode, model fs.FileInfo) {
	if mode != withoutGroup(mode) && fsys.Lchown(name, -1, inode.Group(model)) != nil {
		mode = withoutGroup(mode)
	}
	_ = fsys.Chmod(name, mode)
}

// MakeParents creates the directories of a name below root. Each is as open as the one above original that it stands for.
func MakeParents(fsys FS, root, name, original string) error {
	name, original = path.Dir(name), parent(original)
	if name == "." {
		return nil
	}
	if err := MakeParents(fsys, root, name, original); err != nil {
		return err
	}
	return makeLike(fsys, join(root, name), original)
}

// makeLike creates a directory with the group and the mode of a model. It stays closed if that group cannot be set, or if the model is no
// directory: a link does not show what protects its target.
func makeLike(fsys FS, dir, model string) error {
	err := fsys.Mkdir(dir, 0o700)
	isNew := err == nil
	if !isNew {
		info, statErr := fsys.Lstat(dir)
		switch {
		case statErr != nil && errors.Is(err, fs.ErrExist):
			return statErr
		case statErr != nil:
			return err
		case !info.IsDir():
			return errTaken
		}
	}
	info, err := lstat(fsys, model)
	switch {
	case info == nil || !info.IsDir():
		return err
	case !isNew:
		return KeepPrivate(fsys, model, dir)
	case fsys.Lchown(dir, -1, inode.Group(info)) == nil:
		_ = fsys.Chmod(dir, info.Mode()|0o700)
	}
	return nil
}
