package containerd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/mount"
	"github.com/sheaf-run/agent/sheaf"
)

// Programs keep caches and settings in their home, and images keep models there. So each execution gets an overlay on the home of a
// read-only image. Its upper directory is in the execution's scratch directory, or in memory if that cannot have one.

// home is the home directory of an image's user.
type home struct {
	path     string // as the image names it
	isUsable bool   // it exists, and is not the root
	layer    string // path, if an overlay can be mounted there; otherwise ""
}

// findHome looks at an image's files for the home of its process.
func findHome(root *os.Root, p *specs.Process) (h home) {
	h.path = path.Clean("/" + cmp.Or(getenv(p.Env, "HOME"), passwdHome(root, p.User.UID)))
	info, err := root.Stat("." + h.path)
	isMissing := errors.Is(err, fs.ErrNotExist) || err == nil && !info.IsDir() // another error is an absolute link
	h.isUsable = inScratch(h.path) || h.path != "/" && !isMissing
	isSpecial := slices.ContainsFunc([]string{"/dev", "/etc", "/proc", "/sys"}, func(dir string) bool {
		return sheaf.PathWithin(h.path, dir)
	})
	if h.isUsable && !inScratch(h.path) && !isSpecial && !strings.ContainsAny(h.path, `,:\`) {
		h.layer = h.path
	}
	return h
}

func passwdHome(root *os.Root, uid uint32) string {
	data, _ := root.ReadFile("etc/passwd") // without it, the user has no home
	for line := range strings.Lines(string(data)) {
		if f := strings.Split(strings.TrimSpace(line), ":"); len(f) >= 6 && f[2] == strconv.Itoa(int(uid)) {
			return f[5]
		}
	}
	return ""
}

func getenv(env []string, name string) string {
	for _, v := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

// resolveHome decides whether an execution gets a layer on its home, or another home.
func (h home) resolveHome(e *execution) {
	mounts := e.start.GetMounts()
	isCovered := slices.ContainsFunc(mounts, func(m *driverpb.Mount) bool { return sheaf.PathWithin(h.path, m.GetTarget()) })
	hasMounts := slices.ContainsFunc(mounts, func(m *driverpb.Mount) bool { return sheaf.PathWithin(m.GetTarget(), h.path) })
	switch {
	case isCovered:
	case !h.isUsable && (h.path == "/" || !hasMounts) && getenv(e.start.GetEnv(), "HOME") == "":
		e.start.Env = append(slices.Clip(e.start.Env), "HOME=/tmp")
	case !e.conf.WritableRoot:
		e.home = h.layer
	}
}

// homeLayer is the writable layer of one execution's home.
type homeLayer struct {
	path   string
	user   specs.User
	dir    int // a detached mount of the directory for the layer, or -1
	mounts int // that attach has stacked at path
}

// openHomeLayer prepares the layer of an execution. It returns nil if that has none. The caller must close the result.
func openHomeLayer(e *execution, user specs.User) *homeLayer {
	if e.home == "" {
		return nil
	}
	l := &homeLayer{path: e.home, user: user, dir: -1}
	if e.start.GetWorkDir() == "" {
		return l
	}
	dir, err := os.MkdirTemp(e.start.GetWorkDir(), "home") // a worker that is started again must not find that of its predecessor
	if err == nil {
		l.dir, _, err = mount.Clone(&driverpb.Mount{Source: dir, Target: e.home}, mount.WithoutBelow)
	}
	if err != nil {
		l.dir = -1
	}
	return l
}

func (l *homeLayer) close() {
	if l != nil && l.dir >= 0 {
		_ = unix.Close(l.dir)
		l.dir = -1
	}
}

// attach mounts the layer. The calling thread is in the container's mount namespace. If no overlay can be mounted, the home stays
// read-only, which most programs do not notice.
func (l *homeLayer) attach() {
	if l == nil {
		return
	}
	onDisk := func() error {
		defer l.close() // an open descriptor would keep it busy
		return unix.MoveMount(l.dir, "", unix.AT_FDCWD, l.path, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS)
	}
	inMemory := func() error { return unix.Mount("tmpfs", l.path, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, tmpSize) }
	// Without volatile, unmounting would sync the whole disk.
	if l.dir >= 0 && l.overlay(onDisk, ",volatile") == nil {
		return
	}
	if err := l.overlay(inMemory, ""); err != nil {
		slog.Debug("home stays read-only", "error", err)
	}
}

// overlay has mountStore cover the home with the file system for the layer, and covers that with the overlay. The thread's working
// directory is then the only way to the image's home.
func (l *homeLayer) overlay(mountStore func() error, options string) error {
	var image unix.Stat_t
	err := errors.Join(unix.Chdir(l.path), unix.Stat(".", &image))
	defer func() { _ = unix.Chdir("/") }() // it exists
	if err == nil {
		err = mountStore()
	}
	if err != nil {
		return err
	}
	l.mounts++
	upper, work := filepath.Join(l.path, "upper"), filepath.Join(l.path, "work")
	err = errors.Join(mkdirExact(upper, fs.FileMode(image.Mode&0o777|0o700)), os.Chown(upper, int(l.user.UID), int(l.user.GID)),
		os.Mkdir(work, 0o700))
	if err == nil {
		options = fmt.Sprintf("lowerdir=.,upperdir=%s,workdir=%s,index=off%s", upper, work, options)
		err = unix.Mount("overlay", l.path, "overlay", unix.MS_NOSUID|unix.MS_NODEV, options)
	}
	if err != nil {
		return errors.Join(err, l.detach())
	}
	l.mounts++
	return nil
}

// detach reverses attach.
func (l *homeLayer) detach() error {
	for ; l != nil && l.mounts > 0; l.mounts-- {
		if err := unix.Unmount(l.path, 0); err != nil {
			return fmt.Errorf("unmount %s: %w", l.path, err)
		}
	}
	return nil
}

// addHomeLayer mounts the layer in a container of its own that has not started, and repeats the execution's mounts that it hides.
func addHomeLayer(pid uint32, e *execution, user specs.User) error {
	layer := openHomeLayer(e, user)
	if layer == nil || !isVisible(pid) {
		layer.close()
		return nil
	}
	defer layer.close()
	hidden, err := openMounts(slices.DeleteFunc(slices.Clone(e.start.GetMounts()), func(m *driverpb.Mount) bool {
		return !sheaf.PathWithin(m.GetTarget(), e.home)
	}))
	defer closeMounts(hidden)
	if err != nil {
		return err
	}
	namespace, err := unix.Open(fmt.Sprintf("/proc/%d/ns/mnt", pid), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("find the container's mounts: %w", err)
	}
	defer unix.Close(namespace)
	done := make(chan error, 1)
	go mount.OffMainThread(func() {
		err := enterMounts(namespace)
		if err == nil {
			layer.attach()
			_, err = attachMounts(hidden, "/")
		}
		done <- err
	})
	return <-done
}
