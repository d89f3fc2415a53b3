package exec

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/mount"
)

// Copying a mount namespace and ending it take a third as long as a short program. So a view serves one execution after
// another, while their read-only mounts have the same sources and no program changes its mounts. The client helps with
// that: it uses the directories of an execution for the next one. Only the outputs are mounted anew.

// cachedView is a view that may serve another execution.
type cachedView struct {
	key        string
	run        string // handle of the executions that may use it; "" for any
	ns         int
	mountinfo  int // reports changes
	generation int // of the cache when the view was created
}

// enterView moves the slot's thread into the view of an execution, to which the caller may add mounts if extraMounts is set.
// leave moves it back, and is never nil.
func (t *slot) enterView(run string, mounts []*driverpb.Mount, extraMounts bool) (leave func(), err error) {
	views := t.session.driver.views
	key, ok := viewKey(mounts)
	if extraMounts || !ok {
		return views.enter(t.hostNS, mounts)
	}
	if len(mounts) == 0 {
		run = ""
	}
	if t.user != 0 { // a deleted run's ID may be used again in another namespace
		key = fmt.Sprint(t.user, key)
	}
	cached, state := views.take(run, key)
	if cached != nil {
		if cached.reenter(mounts) == nil {
			t.view = cached
			return func() { returnToHost(t.hostNS) }, nil
		}
		returnToHost(t.hostNS) // a new view works, or reports the reason
		cached.close()
	}
	if leave, err = views.enter(t.hostNS, mounts); err == nil {
		t.view = captureView(run, key, state)
	}
	return leave, err
}

// leaveView keeps the view of a finished execution for the next one. cleared means that no process is left in it.
func (t *slot) leaveView(cleared bool) {
	if t.view == nil {
		return
	}
	if !cleared || mountsChanged(t.view.mountinfo) || !t.session.driver.views.put(t.view) {
		t.view.close()
	}
	t.view = nil
}

// viewKey identifies the mount points, and the sources of the read-only ones. A view holds its sources, so no other file
// can get their numbers. It reports false if a mount is on or within another one: their order matters then.
func viewKey(mounts []*driverpb.Mount) (string, bool) {
	var key []byte
	for i, m := range mounts {
		for k, other := range mounts {
			if k != i && strings.HasPrefix(other.GetTarget()+"/", m.GetTarget()+"/") {
				return "", false
			}
		}
		var st unix.Stat_t
		if m.GetReadOnly() && unix.Stat(m.GetSource(), &st) != nil {
			return "", false
		}
		key = append(append(key, m.GetTarget()...), 0)
		key = binary.AppendUvarint(binary.AppendUvarint(key, st.Dev), st.Ino)
	}
	return string(key), true
}

// captureView returns the view of the calling thread, or nil if it cannot be cached.
func captureView(run, key string, state int) *cachedView {
	ns, err := mount.Namespace()
	if err != nil {
		return nil
	}
	mounts, err := openMountinfo("/proc/thread-self/mountinfo")
	if err != nil {
		closeFD(ns)
		return nil
	}
	return &cachedView{key: key, run: run, ns: ns, mountinfo: mounts, generation: state}
}

// reenter moves the calling thread into the view, and replaces the outputs of the execution before.
func (k *cachedView) reenter(mounts []*driverpb.Mount) error {
	if mountsChanged(k.mountinfo) {
		return fmt.Errorf("the host has removed a mount point: %w", unix.ESTALE)
	}
	var outputs []detachedMount
	defer func() { closeMounts(outputs) }()
	for _, m := range mounts {
		if m.GetReadOnly() {
			continue
		}
		fd, _, err := mount.Hold(m, mount.WithBelow)
		if err != nil {
			return err
		}
		outputs = append(outputs, detachedMount{m.GetTarget(), fd})
	}
	if err := unix.Setns(k.ns, unix.CLONE_NEWNS); err != nil || len(outputs) == 0 {
		return err
	}
	for _, o := range outputs {
		// Without MNT_DETACH this fails if links have led another mount below the output.
		flags := 0
		if filepath.Base(o.target) == drivers.FixedWorkName { // the inputs of a shell go with it
			flags = unix.MNT_DETACH
		}
		if err := unix.Unmount(o.target, flags); err != nil {
			return err
		}
		if err := attach(o.fd, o.target); err != nil {
			return err
		}
	}
	mountsChanged(k.mountinfo) // these changes are ours
	return nil
}

// take returns an idle view, or nil, and the present state.
func (v *viewCache) take(run, key string) (*cachedView, int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.refresh() != nil {
		return nil, -1
	}
	for i, k := range slices.Backward(v.idle) {
		if k.run == run && k.key == key {
			v.idle = slices.Delete(v.idle, i, i+1)
			return k, v.generation
		}
	}
	return nil, v.generation
}

// put caches a view for the next execution, unless the host's mounts may have changed since it was created. It caches no more
// of them than idle slots.
func (v *viewCache) put(k *cachedView) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if k.generation != v.generation {
		return false
	}
	v.idle = append(v.idle, k)
	if len(v.idle) > maxIdleSlots {
		v.idle[0].close()
		v.idle = slices.Delete(v.idle, 0, 1)
	}
	v.resetExpiry()
	return true
}

// release closes the idle views of a run. They hold its files, also deleted secrets.
func (v *viewCache) release(run string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.idle = slices.DeleteFunc(v.idle, func(k *cachedView) bool {
		if k.run == run {
			k.close()
		}
		return k.run == run
	})
}

func (k *cachedView) close() {
	closeFD(k.ns)
	closeFD(k.mountinfo)
}
