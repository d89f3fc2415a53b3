package exec

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/internal/kernel"
	"github.com/sheaf-run/agent/drivers/mount"
)

// A view is the file system as one execution sees it: the host's, with the execution's inputs and outputs at
// their paths. It is a mount namespace, created in two steps. The common part of a run's executions, a root
// in which every mount point exists, is a template (shadow.go). An execution's thread enters the template,
// makes a copy of it, moves the mounts into the copy, forks, and returns to the host's namespace. The child
// keeps the copy alive, and the next execution may use it again (view_cache.go).

// templateTTL is how long an unused namespace is kept: it holds the host's mounts, and the host could not
// fully unmount them.
const templateTTL = 10 * time.Second

// maxTemplates bounds the kept templates. With an isolation, each workspace and each environment has its own.
const maxTemplates = 256

// viewCache creates views. Its methods may be called concurrently.
type viewCache struct {
	canMount  func() bool // whether this process may mount
	isolation *Isolation  // nil without one

	mu         sync.Mutex
	mountinfo  int            // reports changes of the host's mounts; -1 before the first template
	identities string         // of the hidden paths when the namespaces were created
	generation int            // how often the namespaces were dropped
	templates  map[string]int // mount namespace by the key of its mount points
	idle       []*cachedView  // oldest first
	expiry     *time.Timer
}

func newViewCache() *viewCache {
	v := &viewCache{mountinfo: -1, templates: map[string]int{}}
	v.canMount = sync.OnceValue(func() bool {
		if os.Geteuid() != 0 || !kernel.HasMountSetattr() {
			return false
		}
		fd, err := createTemplate(nil, nil)
		if err != nil {
			return false
		}
		closeFD(fd)
		return true
	})
	return v
}

// mountPoint is a mount point.
type mountPoint struct {
	target string // absolute and clean
	file   bool   // a file is mounted there
}

// enter moves the calling thread into a view with these mounts. The thread must not share its working
// directory with others. leave moves it back to host, and is never nil. If the thread cannot return, it must
// not be used again, so leave panics.
func (v *viewCache) enter(host int, mounts []*driverpb.Mount) (leave func(), err error) {
	leave = func() {}
	mounts = slices.SortedFunc(slices.Values(mounts), func(a, b *driverpb.Mount) int {
		return strings.Compare(a.GetTarget(), b.GetTarget())
	})
	points := make([]mountPoint, len(mounts))
	trees := make([]int, 0, len(mounts))
	defer func() {
		for _, fd := range trees {
			closeFD(fd)
		}
	}()
	// Open the sources here, where paths refer to the host.
	for i, m := range mounts {
		fd, file, err := mount.Hold(m, mount.WithBelow)
		if err != nil {
			return leave, fmt.Errorf("mount %s: %w", m.GetTarget(), err)
		}
		trees = append(trees, fd)
		points[i] = mountPoint{m.GetTarget(), file}
	}
	template, err := v.template(points)
	if err != nil {
		return leave, err
	}
	defer closeFD(template)
	if err := unix.Setns(template, unix.CLONE_NEWNS); err != nil {
		return leave, fmt.Errorf("enter the mount namespace: %w", err)
	}
	leave = func() { returnToHost(host) }
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return leave, fmt.Errorf("copy the mount namespace: %w", err)
	}
	if v.isolation != nil && v.isolation.Users {
		return leave, attachForUser(points, trees)
	}
	for i, p := range points {
		if err := attach(trees[i], p.target); err != nil {
			return leave, fmt.Errorf("mount %s: %w", p.target, err)
		}
	}
	return leave, nil
}

// attach moves a detached mount to its place in the view of the calling thread.
func attach(tree int, target string) error {
	return unix.MoveMount(tree, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS)
}

// returnToHost moves the calling thread to the host's mount namespace.
func returnToHost(host int) {
	if err := unix.Setns(host, unix.CLONE_NEWNS); err != nil {
		panic("return to the host's mount namespace: " + err.Error())
	}
}

// template returns a namespace with these mount points. It creates one if there is none or if the host's
// mounts have changed. The caller must close it.
func (v *viewCache) template(points []mountPoint) (int, error) {
	var key strings.Builder
	for _, p := range points {
		fmt.Fprintf(&key, "%s\x00%t\x00", p.target, p.file)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := v.refresh(); err != nil {
		return -1, err
	}
	v.resetExpiry()
	fd, ok := v.templates[key.String()]
	if !ok {
		if len(v.templates) >= maxTemplates {
			v.clear()
		}
		var err error
		if fd, err = createTemplate(points, v.isolation); err != nil {
			return -1, fmt.Errorf("create mount points: %w", err)
		}
		v.templates[key.String()] = fd
	}
	return unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
}

// resetExpiry drops all namespaces if they are not used for a while. The caller holds mu.
func (v *viewCache) resetExpiry() {
	if v.expiry == nil {
		v.expiry = time.AfterFunc(templateTTL, v.drop)
	} else {
		v.expiry.Reset(templateTTL)
	}
}

// refresh drops the namespaces if the host's mounts or the hidden paths have changed since they were created.
func (v *viewCache) refresh() error {
	if v.mountinfo < 0 {
		fd, err := openMountinfo("/proc/self/mountinfo")
		if err != nil {
			return err
		}
		v.mountinfo = fd
	}
	if mountsChanged(v.mountinfo) {
		v.clear()
	}
	if v.isolation != nil {
		if now := v.isolation.identities(); now != v.identities {
			v.identities = now
			v.clear()
		}
	}
	return nil
}

// openMountinfo opens a mountinfo file for changed. An os.File would not do: Go's runtime polls it, too, and the kernel reports
// each change once.
func openMountinfo(mountinfo string) (int, error) {
	return unix.Open(mountinfo, unix.O_RDONLY|unix.O_CLOEXEC, 0)
}

// mountsChanged reports whether the mounts in a mountinfo file have changed since the last call.
func mountsChanged(mountinfo int) bool {
	fds := []unix.PollFd{{Fd: int32(mountinfo), Events: unix.POLLPRI}}
	n, err := unix.Poll(fds, 0)
	return err == nil && n > 0 && fds[0].Revents&(unix.POLLPRI|unix.POLLERR) != 0
}

func (v *viewCache) clear() {
	v.generation++
	for key, fd := range v.templates {
		closeFD(fd)
		delete(v.templates, key)
	}
	for _, p := range v.idle {
		p.close()
	}
	v.idle = nil
}

// drop drops all namespaces.
func (v *viewCache) drop() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.clear()
	if v.mountinfo >= 0 {
		closeFD(v.mountinfo)
		v.mountinfo = -1
	}
	if v.expiry != nil {
		v.expiry.Stop()
		v.expiry = nil
	}
}
