package cluster

import (
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestUndoExcludesOtherCommands: a join that failed removed the keys that another command had written while it waited.
func TestUndoExcludesOtherCommands(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	first, err := NewUndo(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if _, err := NewUndo(dir, nil); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("a second command: got %v, want a conflict", err)
	}
	if first.Run(); mayExist(dir) {
		t.Error("got the data directory after the undo, want none")
	}
}
