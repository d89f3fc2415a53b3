//go:build linux

package rmtree

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// A pending signal ends getdents after its first entry, which may be ".". A directory with files then counted as empty.
func TestEmptyWithSignals(t *testing.T) {
	path := t.TempDir()
	dir, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	empty, err := Empty(int(dir.Fd()))
	if err != nil || !empty {
		t.Fatalf("got %v, %v for a new directory, want true", empty, err)
	}

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread := unix.Gettid()
	var done atomic.Bool
	var sender sync.WaitGroup
	defer sender.Wait()
	defer done.Store(true)
	sender.Go(func() {
		for !done.Load() {
			_ = unix.Tgkill(os.Getpid(), thread, unix.SIGURG) // the runtime ignores it
		}
	})
	for name := range 20 { // ext4 sorts entries by a hash of their names
		file := filepath.Join(path, strconv.Itoa(name))
		if err := os.WriteFile(file, nil, 0o644); err != nil {
			t.Fatal(err)
		}
		for range 200 {
			empty, err := Empty(int(dir.Fd()))
			if err != nil || empty {
				t.Fatalf("got %v, %v for a directory with the file %d, want false", empty, err, name)
			}
		}
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
}
