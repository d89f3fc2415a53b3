package client

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestRegistrationDetectsCopies: a client reports the last session that its data directory records,
// unless an agent of an earlier version has used the directory since. An adopted directory is reported once.
func TestRegistrationDetectsCopies(t *testing.T) {
	l := newFakeLeader(t)
	cfg := l.config()
	registered := func(desc string, last uint64, adopted bool) {
		t.Helper()
		c, stop := l.start(cfg)
		stop()
		l.mu.Lock()
		defer l.mu.Unlock()
		if r := l.registered; r.GetLastSession() != last || r.GetAdopted() != adopted {
			t.Errorf("%s: got last session %d, adopted %v; want %d, %v", desc, r.GetLastSession(), r.GetAdopted(), last, adopted)
		}
		if c.ID() == "" {
			t.Errorf("%s: got no node ID, want one", desc)
		}
	}
	registered("an empty directory", 0, false)
	registered("after one session", 1, false)
	if err := os.Remove(filepath.Join(cfg.DataDir, "tmp", "session")); err != nil {
		t.Fatal(err)
	}
	registered("after an earlier version", 0, false)
	if _, err := Adopt(cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	registered("adopted", 3, true)
	registered("after that", 4, false)
	if _, err := Adopt(t.TempDir()); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("adopt an empty directory: got %v, want not found", err)
	}
}
