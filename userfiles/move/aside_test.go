package move_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/move"
)

// TestEachContentIsSavedOnce saves one name in several runs.
func TestEachContentIsSavedOnce(t *testing.T) {
	parent := t.TempDir()
	path := filepath.Join(parent, "notes")
	for _, content := range []string{"one", "two", "one"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := move.NewAside(parent, move.Edited).Move(path, "notes"); err != nil {
			t.Fatal(err)
		}
	}
	var saved []string
	for _, dir := range move.ListAside(parent, workdir.ReplacedPrefix) {
		content, err := os.ReadFile(filepath.Join(dir, "notes"))
		if err != nil {
			t.Fatal(err)
		}
		saved = append(saved, string(content))
	}
	if slices.Sort(saved); !slices.Equal(saved, []string{"one", "two"}) {
		t.Errorf("got copies of %q, want one and two", saved)
	}
}
