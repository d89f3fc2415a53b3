package exec

import (
	"fmt"
	"math"
	"os"
	osexec "os/exec"
	"path"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/inotify"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec/loader"
	"github.com/sheaf-run/agent/drivers/mount"
	"github.com/sheaf-run/agent/drivers/proctree"
)

// The large files of an input are mounted on empty ones. With a view, that is one more mount. Without, the program gets a user namespace.

// canBind reports whether the driver mounts such files. Landlock forbids that, and root without mounts would lose its permissions.
func (d *Driver) canBind() bool {
	return d.Runtime == nil && (d.views.canMount() || d.isolation == nil && os.Geteuid() != 0 && canLoad())
}

// canLoad reports whether a loader works. A system may allow user namespaces, and yet no mounts in them.
var canLoad = sync.OnceValue(func() bool {
	attr := &syscall.ProcAttr{Sys: &syscall.SysProcAttr{}}
	args := loader.Command([]loader.Mount{{Source: "/dev/null", Target: "/dev/zero"}}, "", nil, attr)
	wait, err := proctree.StartHelper(&osexec.Cmd{Path: loader.Path, Args: args, Env: attr.Env, SysProcAttr: attr.Sys})
	return err == nil && wait() == nil
})

// loaderMounts returns what a loader has to mount. An input becomes a mount of its own, so that the program cannot rename it into
// an output, which would then have the empty files.
func loaderMounts(mounts []*driverpb.Mount) (list []loader.Mount) {
	for _, m := range mounts {
		if len(m.GetFiles()) > 0 {
			list = append(list, loader.Mount{Source: m.GetSource(), Target: m.GetSource()})
		}
		for _, f := range m.GetFiles() {
			list = append(list, loader.Mount{Source: string(f.GetSource()), Target: path.Join(m.GetSource(), string(f.GetName()))})
		}
	}
	return list
}

// hasOtherGroup reports whether a mounted file belongs to a supplementary group of the user. A user namespace maps only the primary one.
func hasOtherGroup(mounts []loader.Mount) bool {
	groups, _ := os.Getgroups() // then there are none
	return slices.ContainsFunc(mounts, func(m loader.Mount) bool {
		var st unix.Stat_t
		return m.Source != m.Target && unix.Stat(m.Source, &st) == nil && int(st.Gid) != os.Getegid() &&
			slices.Contains(groups, int(st.Gid))
	})
}

// openedOutside is the error of a task that has passed the path of a mounted file to a process outside its namespace, such as a daemon.
const openedOutside = "a process without the task's mounts has opened a large input, and cannot have read it; a retry needs no mounts"

// watchOutside returns a function that reports whether anybody has opened the files under the mounts since.
func watchOutside(mounts []loader.Mount) (wasOpened func() bool) {
	events := inotify.New(math.MaxInt32)
	if events == nil { // their mode still stops all but root
		return func() bool { return false }
	}
	for _, m := range mounts {
		if m.Source != m.Target {
			_, _ = events.Add(m.Target, unix.IN_OPEN) // likewise
		}
	}
	return func() (isOpened bool) {
		events.Read(func(e inotify.Event) { isOpened = isOpened || e.Mask&unix.IN_OPEN != 0 })
		go events.Close() // the kernel takes milliseconds
		return isOpened
	}
}

// detachBound opens the files while paths refer to the host. The caller must release the result, even after an error.
func detachBound(mounts ...[]*driverpb.Mount) (files []detachedMount, _ error) {
	for _, m := range slices.Concat(mounts...) {
		for _, f := range m.GetFiles() {
			target := path.Join(m.GetTarget(), string(f.GetName()))
			fd, err := holdFile(string(f.GetSource()), target)
			if err != nil {
				return files, fmt.Errorf("mount %s: %w", target, err)
			}
			files = append(files, detachedMount{target, fd})
		}
	}
	return files, nil
}

// holdFile returns a read-only mount of a file. It follows no link: others may change the file's directories.
func holdFile(source, target string) (int, error) {
	dir, err := mount.OpenNoSymlinks(path.Dir(source))
	if err != nil {
		return -1, err
	}
	defer dir.Close()
	file, err := unix.Openat(int(dir.Fd()), path.Base(source), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, &os.PathError{Op: "open", Path: source, Err: err}
	}
	defer closeFD(file)
	if st := (unix.Stat_t{}); unix.Fstat(file, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return -1, mount.ReplacedError(source)
	}
	fd, _, err := mount.Hold(&driverpb.Mount{Source: "/proc/self/fd/" + strconv.Itoa(file), Target: target, ReadOnly: true},
		mount.WithoutBelow)
	return fd, err
}
