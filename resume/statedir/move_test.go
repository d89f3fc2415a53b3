package statedir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/resume/ledger"
)

// TestMarksMoveWithTheirOutputs renames the parent of a project. Without its mark, an only copy would be replaced.
func TestMarksMoveWithTheirOutputs(t *testing.T) {
	marksDir, home := t.TempDir(), t.TempDir()
	before, after := home+"/before/project", home+"/after/project"
	check(t, os.MkdirAll(after+"/out", 0o700))
	path := filepath.Join(marksDir, MarksName(before+"/out"))
	check(t, os.WriteFile(path+MarksPathSuffix, []byte(before+"/out"), 0o600))
	marks := ledger.New(path)
	marks.Set("a.gz", 7)
	check(t, marks.Flush())

	check(t, carryMarks(marksDir, before, after))
	if got := ledger.New(filepath.Join(marksDir, MarksName(after+"/out"))).Get("a.gz"); got != 7 {
		t.Errorf("the mark after the move: got %d, want 7", got)
	}
}
