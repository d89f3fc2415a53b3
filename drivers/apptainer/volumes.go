package apptainer

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// protectVolume removes all permissions to write from a volume that Docker has created for this container, as a copy of the image's
// directory. It runs in the container, and changes nothing in or below the task's own mounts.
func protectVolume(volume string, mounts []checkedMount) error {
	isMount := func(info fs.FileInfo) bool {
		st := info.Sys().(*syscall.Stat_t)
		return slices.ContainsFunc(mounts, func(m checkedMount) bool { return m.Device == st.Dev && m.Inode == st.Ino })
	}
	volume, err := filepath.EvalSymlinks(volume)
	if err != nil {
		return err
	}
	for dir := volume; dir != "/"; dir = filepath.Dir(dir) { // a link of the image may lead into a mount
		if info, err := os.Stat(dir); err != nil || isMount(info) {
			return err
		}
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
		return os.Chmod(path, info.Mode()&^0o222)
	})
}
