package split

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// TestFingerprinterForOldLeader: a leader that compares no traces learns of the files among the arguments through the stamps.
func TestFingerprinterForOldLeader(t *testing.T) {
	script := filepath.Join(t.TempDir(), "a.sh")
	job := &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "sh", "args": []any{script}}}}
	digest := func(oldLeader bool) [32]byte {
		f, err := Fingerprinter(t.Context(), job, source.Config{}, oldLeader)
		if err != nil {
			t.Fatal(err)
		}
		return f.Programs
	}
	before := digest(true)
	if err := os.WriteFile(script, []byte("true\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if digest(false) != before {
		t.Error("got another digest with a file among the arguments, want the same")
	}
	if digest(true) == before {
		t.Error("got the same digest for an old leader, want another")
	}
}
