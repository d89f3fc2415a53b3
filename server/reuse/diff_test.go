package reuse

import (
	"slices"
	"testing"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestReasonOfUnchangedFiles: if no file is new, then the grouping changed, or the row of a table is new.
func TestReasonOfUnchangedFiles(t *testing.T) {
	v := &shard.View{Atoms: []shard.Atom{{Path: "/in/a", Tag: "1"}}}
	for _, tt := range []struct {
		split *sheaf.Split
		want  string
	}{
		{&sheaf.Split{Glob: "/*"}, "its atoms were grouped with others in run r"},
		{&sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"a"}}}, "run r had no partition with these values"},
	} {
		d := &differ{last: &state.Run{ID: "r", Job: &sheaf.Job{Split: tt.split}}}
		if got := d.compare(v, map[string]string{"/in/a": "1"}); !slices.Equal(got, []string{tt.want}) {
			t.Errorf("%+v: got %q, want %q", tt.split, got, tt.want)
		}
	}
}
