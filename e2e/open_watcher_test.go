package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// openWatcher gets the kernel's events for every opening and closing of some files, by any process, container or sandbox,
// in order. It thereby sees the start and the end of tasks that hold a file open while they run. The kernel merges
// unread events of the same process, but not those of different processes.
type openWatcher struct {
	t  *testing.T
	fd int

	mu       sync.Mutex
	starts   map[string][]int32 // by file name, the processes that opened it, in order
	holders  map[string][]int32 // those that still have it open
	overlaps []string
}

// watchOpens starts watching the files.
func watchOpens(t *testing.T, paths ...string) *openWatcher {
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
	w := &openWatcher{t: t, fd: fd, starts: map[string][]int32{}, holders: map[string][]int32{}}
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

func (w *openWatcher) read(b []byte) {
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

func (w *openWatcher) record(name string, mask uint64, pid int32) {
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

// running returns the files that are held open, with the process that opened each.
func (w *openWatcher) running() map[string]int32 {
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

// started returns the processes that have opened each file so far.
func (w *openWatcher) started() map[string][]int32 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.starts)
}

// check fails the test if a file was opened while another process had it open.
func (w *openWatcher) check() {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, o := range w.overlaps {
		w.t.Error(o)
	}
}

// TestOpenWatcher: opening a file that is already open is an overlap; opening it again later is not.
func TestOpenWatcher(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	path := filepath.Join(t.TempDir(), "file")
	write(t, path, "")
	w := watchOpens(t, path)
	var files []*os.File
	// The kernel merges unread events of the same process, so the test waits for each one.
	step := func(open bool, opened, held int) {
		t.Helper()
		if open {
			f, err := os.Open(path)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		} else {
			files[0].Close()
			files = files[1:]
		}
		harness.WaitFor(t, "the watcher has seen the event", func() bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return len(w.starts["file"]) == opened && len(w.holders["file"]) == held
		})
	}
	step(true, 1, 1)
	step(false, 1, 0)
	step(true, 2, 1)
	if len(w.overlaps) != 0 {
		t.Errorf("sequential opens: got overlaps %q, want none", w.overlaps)
	}
	step(true, 3, 2)
	step(false, 3, 1)
	step(false, 3, 0)
	if len(w.overlaps) != 1 {
		t.Errorf("concurrent opens: got overlaps %q, want one", w.overlaps)
	}
}
