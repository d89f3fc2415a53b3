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
	previous := map[string]formerAtom{"/in/a": {true, 0, "1"}}
	for _, tt := range []struct {
		split *sheaf.Split
		want  string
	}{
		{&sheaf.Split{Glob: "/*"}, "its atoms were grouped with others in run r"},
		{&sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"a"}}}, "run r had no partition with these values"},
	} {
		d := &differ{last: &state.Run{ID: "r", Job: &sheaf.Job{Split: tt.split}}}
		if got := d.compare(manifests{job: d.last.Job}, v, previous, nil); !slices.Equal(got, []string{tt.want}) {
			t.Errorf("%+v: got %q, want %q", tt.split, got, tt.want)
		}
	}
}

// TestChangedShell: an edited script was reported as task.config.args, which its jobspec does not have.
func TestChangedShell(t *testing.T) {
	job := func(script, name string, env map[string]string) *sheaf.Job {
		return &sheaf.Job{Task: sheaf.Task{Driver: "exec", Env: env, Config: map[string]any{"args": []any{"-c", script, name}}}}
	}
	for _, c := range []struct {
		before, after *sheaf.Job
		want          []string
	}{
		{job("a", sheaf.ShellName, nil), job("b", sheaf.ShellName, nil), []string{"shell"}},
		{job("a", sheaf.ShellName, nil), job("b", sheaf.ShellName, map[string]string{"SHEAF_VALUE_1": "x"}), []string{"shell"}},
		{job("a", sheaf.ShellName, nil), job("a", sheaf.ShellName, map[string]string{"X": "x"}), []string{"task.env.X"}},
		{job("a", "sh", nil), job("b", "sh", nil), []string{"task.config.args"}},
	} {
		got := changedFacts(c.after, sheaf.TaskFacts(c.before, "", 1), sheaf.TaskFacts(c.after, "", 1))
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %q, want %q", c.after.Task, got, c.want)
		}
	}
}
