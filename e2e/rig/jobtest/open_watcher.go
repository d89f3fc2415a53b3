package jobtest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// OpenWatcher gets the kernel's events for every opening and closing of some files, by any process, container or sandbox,
// in order. It thereby sees the start and the end of tasks that hold a file open while they run. The kernel merges
// unread events of the same process, but not those of different processes.
type OpenWatcher struct {
	t  *testing.T
	fd int

	mu       sync.Mutex
	starts   map[string][]int32 // by file name, the processes that opened it, in order
	holders  map[string][]int32 // those that still have it open
	overlaps []string
}

// WatchOpens starts watching the files.
func WatchOpens(t *testing.T, paths ...string) *OpenWatcher {
	t.Helper()
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, unix.O_RDONLY|unix.O_LARGEFILE|unix.O_CLOEXEC)
	if err != nil {
		t.Fatalf("fanotify: %v", err)
	}
	for _, path := range paths {
		if err := unix.FanotifyMark(fd, unix.FAN_MARK_ADD, unix.FAN_OPEN|unix.FAN_CLOSE, unix.AT_FDCWD, path); err != nil {
			t.Fatalf("watch %s: %v", path, err)
		}
	}
	w := &OpenWatcher{t: t, fd: fd, starts: map[string][]int32{}, holders: map[string][]int32{}}
	events := os.NewFile(uintptr(fd), "fanotify")
	done := make(chan struct{})
	go func() {
		defer close(done)
		for b := make([]byte, 64<<10); ; {
			n, err := events.Read(b)
			if err != nil {
				return
			}
			w.read(b[:n])
		}
	}()
	t.Cleanup(func() {
		events.Close()
		<-done
	})
	return w
}

func (w *OpenWatcher) read(b []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(b) >= int(unsafe.Sizeof(unix.FanotifyEventMetadata{})) {
		e := *(*unix.FanotifyEventMetadata)(unsafe.Pointer(&b[0]))
		b = b[e.Event_len:]
		if e.Fd < 0 {
			w.overlaps = append(w.overlaps, "the kernel's queue overflowed")
			continue
		}
		path, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", e.Fd))
		_ = unix.Close(int(e.Fd))
		if err != nil {
			w.overlaps = append(w.overlaps, err.Error())
			continue
		}
		w.record(filepath.Base(path), e.Mask, e.Pid)
	}
}

func (w *OpenWatcher) record(name string, mask uint64, pid int32) {
	if mask&unix.FAN_OPEN != 0 {
		if len(w.holders[name]) > 0 {
			w.overlaps = append(w.overlaps, fmt.Sprintf("process %d began %s while %d ran", pid, name, w.holders[name]))
		}
		w.starts[name] = append(w.starts[name], pid)
		w.holders[name] = append(w.holders[name], pid)
	}
	if mask&unix.FAN_CLOSE != 0 && len(w.holders[name]) > 0 {
		w.holders[name] = w.holders[name][1:]
	}
}

// Running returns the files that are held open, with the process that opened each.
func (w *OpenWatcher) Running() map[string]int32 {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string]int32{}
	for name, pids := range w.holders {
		if len(pids) > 0 {
			out[name] = pids[0]
		}
	}
	return out
}

// Started returns the processes that have opened each file so far.
func (w *OpenWatcher) Started() map[string][]int32 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.starts)
}

// Check fails the test if a file was opened while another process had it open.
func (w *OpenWatcher) Check() {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, o := range w.overlaps {
		w.t.Error(o)
	}
}
