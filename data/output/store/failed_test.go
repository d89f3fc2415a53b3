package store

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// keepFailedOutput creates the output of an attempt that fails, and keeps it.
func keepFailedOutput(t *testing.T, r *Run, k Key, data string) {
	t.Helper()
	dirs, err := r.OutputDirs(k, []string{"o"})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dirs[0].Host, "f"), []byte(data), 0o400); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mkfifo(filepath.Join(dirs[0].Host, "pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	m, err := output.Collect(t.Context(), dirs, output.Limits{Lenient: true})
	if err != nil || len(m.Files) != 1 {
		t.Fatalf("got %+v, %v, want one file", m, err)
	}
	if err := r.KeepFailed(k, m); err != nil {
		t.Fatal(err)
	}
}

func TestOutputsOfFailedAttempts(t *testing.T) {
	s, err := Open(t.TempDir(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	r, err := s.Run("r")
	if err != nil {
		t.Fatal(err)
	}
	old, next, dropped := Key{10, 1}, Key{10, 2}, Key{9, 1}
	for _, k := range []Key{old, next, dropped} {
		keepFailedOutput(t, r, k, "text")
	}
	if err := r.Orphans(func(k Key) error { t.Errorf("got orphan %v, want none", k); return nil }); err != nil {
		t.Error(err)
	}
	f, _, err := r.Open(next, "o", "f")
	if err != nil {
		t.Fatal(err)
	}
	if data, err := io.ReadAll(f); string(data) != "text" || f.Close() != nil {
		t.Errorf("got %q, %v, want text", data, err)
	}
	checkKept := func(step string, want ...Key) {
		t.Helper()
		keys, err := r.Failed()
		if err != nil || len(keys) != len(want) {
			t.Fatalf("%s: got %v, want %v (%v)", step, keys, want, err)
		}
		for i, k := range keys {
			if k != want[i] {
				t.Errorf("%s: got %v, want %v", step, keys, want)
			}
		}
	}
	checkKept("at first", dropped, old, next)
	if err := r.DeleteOutput(dropped); err != nil {
		t.Fatal(err)
	}
	checkKept("after the servers have cancelled one", old, next)

	day := time.Now().Add(-24 * time.Hour)
	if err := os.Chtimes(r.attemptDir(failedDir, old)+manifestSuffix, day, day); err != nil {
		t.Fatal(err)
	}
	if freed, err := s.DropFailed(t.Context(), day.Add(time.Minute), 0); freed != 4 || err != nil {
		t.Errorf("got %d bytes freed, %v, want 4", freed, err)
	}
	checkKept("after a day", next)
	if _, err := r.FailedManifest(old); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("the manifest of a deleted output: got %v, want not found", err)
	}
	if _, _, err := r.OpenWithSize(old, "o", "f"); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("a file of a deleted output: got %v, want not found", err)
	}
	if freed, err := s.DropFailed(context.Background(), time.Time{}, 1); freed != 4 || err != nil {
		t.Errorf("got %d bytes freed, %v, want 4", freed, err)
	}
	checkKept("when the disk is full")
}

func TestLeftoversAreMarked(t *testing.T) {
	dir := t.TempDir()
	for i := range 2 { // the second process finds it
		s, err := Open(dir, Options{})
		if err != nil {
			t.Fatal(err)
		}
		r, err := s.Run("r")
		if err != nil {
			t.Fatal(err)
		}
		if r.HasLeftovers() != (i > 0) {
			t.Errorf("process %d: got leftovers = %t, want the opposite", i, r.HasLeftovers())
		}
		if err := r.MarkLeftovers(); err != nil || !r.HasLeftovers() {
			t.Errorf("got no leftovers after marking them: %v", err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
