package containerexec

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// protectVolume keeps the task from writing to a volume that Docker has created for this container, as a copy of the image's directory,
// unless the root is writable. It runs in the container, and changes nothing in or below the task's own mounts.
func (t task) protectVolume(volume string) error {
	isMount := func(info fs.FileInfo) bool {
		st := info.Sys().(*syscall.Stat_t)
		return slices.ContainsFunc(t.Mounts, func(m checkedMount) bool { return m.Device == st.Dev && m.Inode == st.Ino })
	}
	volume, err := filepath.EvalSymlinks(volume)
	if errors.Is(err, fs.ErrNotExist) { // a mount hides it
		return nil
	} else if err != nil {
		return err
	}
	for dir := volume; dir != "/"; dir = filepath.Dir(dir) { // a link of the image may lead into a mount
		info, err := os.Stat(dir)
		switch {
		case err != nil:
			return err
		case isMount(info) && dir == volume:
			return nil
		case isMount(info):
			return fmt.Errorf("it is in the task's mount at %s, and would take what the task writes: mount that elsewhere", dir)
		}
	}
	if t.MayWriteAll {
		return nil
	}
	return filepath.Walk(volume, func(path string, info fs.FileInfo, err error) error {
		switch {
		case err != nil:
			return err
		case isMount(info) && info.IsDir():
			return fs.SkipDir
		case isMount(info), !info.IsDir() && !info.Mode().IsRegular():
			return nil
		}
		return t.protectFile(path, info)
	})
}

// protectFile lets only an owner write to a file, who is not the task's user. The usual modes stay, because copies of the file get them.
func (t task) protectFile(path string, info fs.FileInfo) error {
	uid := os.Geteuid()
	if t.User != nil {
		uid = int(t.User.Uid)
	}
	mode := info.Mode() &^ 0o022
	switch owner := int(info.Sys().(*syscall.Stat_t).Uid); {
	case owner != uid:
	case os.Lchown(path, uid+1, -1) == nil:
		mode |= mode&0o500>>3 | mode&0o500>>6 // the task may still read it
	default: // the container has no other user
		mode &^= 0o200
	}
	return os.Chmod(path, mode)
}
