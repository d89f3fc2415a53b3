package exec

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A mask is an empty, read-only directory, or a file that cannot be opened, that is mounted on a hidden path in a template.

// Everybody may write to these directories, so with users each view has its own.
var (
	diskTempDirs   = []string{"/tmp", "/var/tmp"}                     // the slot's directory
	memoryTempDirs = []string{"/dev/shm", "/dev/mqueue", "/run/lock"} // new for each view
)

// identities returns a value that changes when a hidden path is created or replaced. That removes its mask.
func (i *Isolation) identities() string {
	var all []byte
	for _, path := range i.Hidden {
		var st unix.Stat_t
		if unix.Stat(path, &st) == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR {
			all = fmt.Append(all, st.Ctim) // inode numbers are reused
		}
		all = fmt.Appendln(all, st.Dev, st.Ino)
	}
	return string(all)
}

// resolvePaths returns the paths that exist, with links resolved, and parents first.
func resolvePaths(paths []string) (resolved []string) {
	for _, path := range paths {
		if real, err := filepath.EvalSymlinks(path); err == nil { // programs cannot resolve the others either
			resolved = append(resolved, real)
		}
	}
	slices.Sort(resolved)
	return slices.Compact(resolved)
}

// maskedPaths returns the paths to mask, parents first.
func (i *Isolation) maskedPaths() []string {
	if !i.Users {
		return resolvePaths(i.Hidden)
	}
	paths := slices.Concat(i.Hidden, diskTempDirs, memoryTempDirs)
	// Users must reach their mounts in the data directory. They see nothing in a parent that they cannot enter anyway.
	for _, dir := range append(resolvePaths(i.Hidden[:1]), i.Hidden[0]) {
		for ; dir != "/"; dir = filepath.Dir(dir) {
			if info, err := os.Stat(dir); err == nil && info.Mode()&0o001 == 0 {
				paths = append(paths, dir)
			}
		}
	}
	return resolvePaths(paths)
}

// mask mounts the masks in the calling thread's namespace, and creates the points that are below them. i may be nil.
func (i *Isolation) mask(points []mountPoint) error {
	if i == nil {
		return nil
	}
	unix.Umask(0o022) // affects only this thread
	var dirs []string
	for _, path := range i.maskedPaths() {
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist): // below another mask
			continue
		case err != nil:
		case info.IsDir():
			dirs, err = append(dirs, path), unix.Mount("sheaf", path, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755,size=1m")
		default:
			if err = unix.Mount(os.DevNull, path, "", unix.MS_BIND, ""); err == nil {
				err = unix.MountSetattr(unix.AT_FDCWD, path, 0, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NODEV})
			}
		}
		if err != nil {
			return fmt.Errorf("hide %s: %w", path, err)
		}
	}
	for _, p := range points {
		if target, err := resolveExisting(p.target); err == nil { // shadowRoot reports the error
			createPoint(dirs, mountPoint{target, p.file})
		}
	}
	for _, dir := range dirs {
		if err := unix.MountSetattr(unix.AT_FDCWD, dir, 0, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}); err != nil {
			return fmt.Errorf("hide %s: %w", dir, err)
		}
	}
	if !i.Users {
		return nil
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "hidepid=invisible"); err != nil {
		return fmt.Errorf("hide the processes of other users: %w", err)
	}
	return nil
}

// createPoint creates a point if it is below one of the directories. It follows no link out of that. If it fails, so does the mount.
func createPoint(dirs []string, p mountPoint) {
	for _, dir := range dirs {
		name, below := strings.CutPrefix(p.target, dir+"/")
		if !below {
			continue
		}
		root, err := os.OpenRoot(dir)
		if err != nil {
			return
		}
		if !p.file {
			_ = root.MkdirAll(name, 0o755)
		} else if root.MkdirAll(filepath.Dir(name), 0o755) == nil {
			if f, err := root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644); err == nil {
				_ = f.Close() // it is empty
			}
		}
		_ = root.Close()
	}
}

// attachForUser attaches the mounts of a user's view, in which the calling thread is, and adds its temporary directories.
func attachForUser(points []mountPoint, trees []int) error {
	for _, dir := range memoryTempDirs {
		if err := unix.Mount("sheaf", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=1777"); err != nil && err != unix.ENOENT {
			return fmt.Errorf("mount %s: %w", dir, err)
		}
	}
	for i, p := range points {
		createPoint(slices.Concat(diskTempDirs, memoryTempDirs), p)
		var st unix.Statfs_t
		if unix.Statfs(p.target, &st) == nil && st.Type == unix.PROC_SUPER_MAGIC { // this thread uses it as root
			return fmt.Errorf("mount %s: it would hide a part of /proc", p.target)
		}
		if err := attach(trees[i], p.target); err != nil {
			return fmt.Errorf("mount %s: %w", p.target, err)
		}
	}
	return nil
}
