package containerd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/internal/kernel"
	"github.com/sheaf-run/agent/drivers/mount"
)

// detachedMount is a detached mount of an execution that waits to be moved into a container.
type detachedMount struct {
	target   string
	file     bool
	readOnly bool
	fd       int
}

// detachMounts opens all mounts of an execution, in the order in which they are put in place. The caller must
// release the result, even after an error.
func detachMounts(e *execution) ([]detachedMount, error) {
	list := slices.Clone(e.start.GetMounts())
	if dir := e.tmpDir(); dir != "" {
		list = append(list, &driverpb.Mount{Source: dir, Target: "/tmp"})
	}
	return openMounts(list)
}

// openMounts sorts a list, and opens its mounts as detachMounts does.
func openMounts(list []*driverpb.Mount) ([]detachedMount, error) {
	slices.SortStableFunc(list, func(a, b *driverpb.Mount) int { return strings.Compare(a.GetTarget(), b.GetTarget()) })
	open := mount.Hold
	if !kernel.HasMountSetattr() {
		open = mount.Clone // attachMounts restricts it
	}
	var all []detachedMount
	for _, m := range list {
		fd, file, err := open(m, mount.WithoutBelow)
		if err != nil {
			return all, fmt.Errorf("mount %s: %w", m.GetTarget(), err)
		}
		all = append(all, detachedMount{target: m.GetTarget(), file: file, readOnly: m.GetReadOnly(), fd: fd})
	}
	return all, nil
}

func closeMounts(all []detachedMount) {
	for _, h := range all {
		if h.fd >= 0 {
			_ = unix.Close(h.fd)
		}
	}
}

// enterMounts moves the calling thread into a container's mount namespace permanently.
func enterMounts(namespace int) error {
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	return unix.Setns(namespace, unix.CLONE_NEWNS)
}

// enter calls enterMounts, and unmounts the files with which the supervisor was started, so that programs cannot find them.
func (w *worker) enter(namespace int, tmpfs []specs.Mount) error {
	if err := enterMounts(namespace); err != nil {
		return err
	}
	for _, path := range []string{supervisorDir + "/agent", supervisorDir + "/socket"} {
		if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
			return fmt.Errorf("unmount %s: %w", path, err)
		}
	}
	_ = os.RemoveAll(supervisorDir) // the mount points; without a writable root, /run is replaced below
	// With cgroup v1 runc leaves the directory of the hierarchies writable for root.
	if err := unix.Mount("", cgroupRoot, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC,
		""); err != nil {
		return fmt.Errorf("mount %s read-only: %w", cgroupRoot, err)
	}
	for _, m := range tmpfs {
		s := &scratchFS{path: m.Destination}
		s.flags, s.data = mountOptions(m.Options)
		if err := s.remount(); err != nil {
			return err
		}
		w.scratch = append(w.scratch, s)
	}
	return nil
}

// attachMounts mounts an execution's files at their paths, and returns how many of them it has mounted. dir is the working
// directory.
func attachMounts(all []detachedMount, dir string) (int, error) {
	for i, h := range all {
		move := func() error {
			return unix.MoveMount(h.fd, "", unix.AT_FDCWD, h.target, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS)
		}
		err := move()
		if errors.Is(err, unix.ENOENT) { // in a scratch file system, or in a mount placed before
			if err = createMountPoint(h); err == nil {
				err = move()
			}
		}
		if err != nil {
			return i, fmt.Errorf("mount %s: %w", h.target, err)
		}
		_ = unix.Close(h.fd) // an open descriptor would keep it busy when it is unmounted
		all[i].fd = -1
		if !kernel.HasMountSetattr() {
			if err := restrictAttached(h); err != nil {
				return i + 1, fmt.Errorf("restrict mount %s: %w", h.target, err)
			}
		}
	}
	// The programs' working directory may be in a scratch file system or in an output.
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return len(all), fmt.Errorf("create the working directory: %w", err)
	}
	return len(all), nil
}

// restrictAttached gives a mount what [mount.Hold] would have. No program runs in the container meanwhile.
func restrictAttached(h detachedMount) error {
	var source unix.Statfs_t
	if err := unix.Statfs(h.target, &source); err != nil {
		return err
	}
	flags := uintptr(source.Flags)&(unix.MS_RDONLY|unix.MS_NOEXEC) | unix.MS_NOSUID | unix.MS_NODEV
	if h.readOnly {
		flags |= unix.MS_RDONLY
	}
	return errors.Join(unix.Mount("", h.target, "", unix.MS_PRIVATE, ""),
		unix.Mount("", h.target, "", unix.MS_REMOUNT|unix.MS_BIND|flags, ""))
}

func createMountPoint(h detachedMount) error {
	dir := h.target
	if h.file {
		dir = filepath.Dir(dir)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil || !h.file {
		return err
	}
	f, err := os.OpenFile(h.target, os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}

// reset unmounts the execution's files and deletes the program's other files.
func (w *worker) reset(all []detachedMount, home *homeLayer) error {
	for _, h := range slices.Backward(all) {
		if err := unix.Unmount(h.target, 0); err != nil {
			return fmt.Errorf("unmount %s: %w", h.target, err)
		}
	}
	if err := home.detach(); err != nil {
		return err
	}
	for _, s := range w.scratch {
		if s.isClean() {
			continue
		}
		if err := s.remount(); err != nil {
			return err
		}
	}
	return nil
}

// inScratch reports whether a path is in one of the scratch file systems, in which a mount point can be
// created when needed.
func inScratch(path string) bool {
	return slices.ContainsFunc([]string{"/tmp", "/run", "/dev/shm"}, func(dir string) bool {
		return path == dir || strings.HasPrefix(path, dir+"/")
	})
}

// scratchFS is a file system in memory that programs may write to. Each program finds it empty.
type scratchFS struct {
	path  string
	flags uintptr
	data  string

	mounted   bool
	dir       int // its root directory, open
	cleanStat unix.Stat_t
}

// isClean reports whether the file system is still as new.
func (s *scratchFS) isClean() bool {
	var stat unix.Stat_t
	if unix.Fstat(s.dir, &stat) != nil || stat.Mode != s.cleanStat.Mode || stat.Uid != s.cleanStat.Uid || stat.Gid != s.cleanStat.Gid {
		return false
	}
	if n, err := unix.Flistxattr(s.dir, nil); n > 0 || err != nil && !errors.Is(err, unix.ENOTSUP) {
		return false
	}
	empty, err := rmtree.Empty(s.dir)
	return err == nil && empty
}

// remount replaces the file system with a new one. Only the supervisor runs in the container.
func (s *scratchFS) remount() error {
	flags := 0
	if !s.mounted { // through a link in the image, one of the container's name files may be mounted there
		flags = unix.MNT_DETACH
	}
	s.close()
	if err := unix.Unmount(s.path, flags); err != nil {
		return fmt.Errorf("unmount %s: %w", s.path, err)
	}
	if err := unix.Mount("tmpfs", s.path, "tmpfs", s.flags, s.data); err != nil {
		return fmt.Errorf("mount %s: %w", s.path, err)
	}
	dir, err := unix.Open(s.path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err == nil {
		s.dir, s.mounted = dir, true
		err = unix.Fstat(dir, &s.cleanStat)
	}
	if err != nil {
		return fmt.Errorf("stat %s: %w", s.path, err)
	}
	return nil
}

func (s *scratchFS) close() {
	if s.mounted {
		_ = unix.Close(s.dir)
		s.mounted = false
	}
}

// mountOptions converts the options of a spec for the mount system call.
func mountOptions(options []string) (flags uintptr, data string) {
	names := map[string]uintptr{
		"nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC, "ro": unix.MS_RDONLY,
		"strictatime": unix.MS_STRICTATIME, "noatime": unix.MS_NOATIME, "relatime": unix.MS_RELATIME,
	}
	var rest []string
	for _, o := range options {
		if flag, ok := names[o]; ok {
			flags |= flag
		} else {
			rest = append(rest, o)
		}
	}
	return flags, strings.Join(rest, ",")
}
