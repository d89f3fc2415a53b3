package localrun

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

func record(t *testing.T, id sheaf.RunID, detached bool) (*Writer, string) {
	t.Helper()
	path, err := Create()
	if err != nil {
		t.Fatal(err)
	}
	w := Start(path, Info{Detached: detached}, func() {})
	w.Submitted(id, sheaf.PartitionCounts{Total: 1}, "")
	return w, path
}

func TestPruneKeepsRunningAndDetachedCommands(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	t.Setenv("TMPDIR", t.TempDir())
	running, path := record(t, "running-1", false)
	defer running.Finish(nil)
	detached, _ := record(t, "detached-1", true)
	detached.Finish(nil)
	for range maxAttached + 10 {
		w, _ := record(t, sheaf.NewRunID("short"), false)
		w.Finish(nil)
	}

	parent := filepath.Dir(path)
	prune(parent, time.Now())
	list := List()
	if len(list) != maxAttached+2 || list[maxAttached].ID != "detached-1" || list[maxAttached+1].ID != "running-1" {
		t.Errorf("got %d records, want the newest %d and the two oldest", len(list), maxAttached)
	}
	prune(parent, time.Now().Add(maxAge+time.Hour))
	if left, _ := os.ReadDir(parent); len(left) != 0 {
		t.Errorf("got %d records after a month, want none", len(left))
	}
}
