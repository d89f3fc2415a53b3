package jobtest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestOpenWatcher: opening a file that is already open is an overlap; opening it again later is not.
func TestOpenWatcher(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	path := filepath.Join(t.TempDir(), "file")
	harness.WriteFile(t, path, "")
	w := WatchOpens(t, path)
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
