package containerd

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/mount"
)

// The runtime mounts by name, and follows links. The driver cannot give it a bind mount of an open directory instead: in a pod, the
// runtime does not see the driver's mounts. So the driver checks what was mounted, after a container is created and before it starts.

// checkedSource is a mount with no_symlinks, and its open source.
type checkedSource struct {
	*driverpb.Mount
	dir *os.File
}

// openSources opens the sources with no_symlinks. The caller must close the result, even after an error.
func openSources(mounts []*driverpb.Mount) (sources []checkedSource, err error) {
	for _, m := range mounts {
		if !m.GetNoSymlinks() {
			continue
		}
		dir, err := mount.OpenNoSymlinks(m.GetSource())
		if err != nil {
			return sources, fmt.Errorf("mount %s: %w", m.GetTarget(), err)
		}
		sources = append(sources, checkedSource{m, dir})
	}
	return sources, nil
}

func closeSources(sources []checkedSource) {
	for _, s := range sources {
		_ = s.dir.Close() // read-only
	}
}

// isVisible reports whether the driver sees the container with this PID 1. Outside containerd's PID namespace, the number is unused or
// belongs to a process beside the driver.
func isVisible(pid uint32) bool {
	root, err := os.Stat(fmt.Sprintf("/proc/%d/root", pid))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	own, err := os.Stat("/")
	return err != nil || !os.SameFile(root, own)
}

// checkMounts checks that the created container with this PID 1 has the sources at their targets. Links in the image may lead a target
// to another mount than its own. So each target must be the root of a different mount: then none is left that could show other files.
func checkMounts(pid uint32, sources []checkedSource) error {
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("check the mounts of the container: process %d: %w", pid, err)
	}
	defer unix.Close(root)
	seen := map[uint64]bool{}
	for _, s := range sources {
		var want unix.Statx_t
		got, err := statInRoot(root, s.GetTarget())
		if err == nil {
			err = unix.Statx(int(s.dir.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_INO, &want)
		}
		if err != nil {
			return fmt.Errorf("check mount %s: %w", s.GetTarget(), err)
		}
		same := got.Ino == want.Ino && got.Dev_major == want.Dev_major && got.Dev_minor == want.Dev_minor
		if got.Mask&unix.STATX_MNT_ID != 0 { // since Linux 5.8
			same = same && got.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 && !seen[got.Mnt_id]
			seen[got.Mnt_id] = true
		}
		if !same {
			return fmt.Errorf("mount %s: a link in the image hides it, or %w", s.GetTarget(), mount.ReplacedError(s.GetSource()))
		}
	}
	return nil
}

// maxLookups bounds the attempts of a lookup in a container. One with ".." fails if anything is renamed or mounted meanwhile.
const maxLookups = 16

// statInRoot describes the file at a path of a container.
func statInRoot(root int, path string) (st unix.Statx_t, err error) {
	how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT}
	fd, err := unix.Openat2(root, path, how)
	for attempt := 1; errors.Is(err, unix.EAGAIN) && attempt < maxLookups; attempt++ {
		fd, err = unix.Openat2(root, path, how)
	}
	if err != nil {
		return st, err
	}
	defer unix.Close(fd)
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_INO|unix.STATX_MNT_ID, &st)
	return st, err
}
