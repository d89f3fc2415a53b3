package state

import (
	"fmt"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestProbeHasNoItems: a region rejected the probe of a task with ${item.path}, so none of its outputs were reused.
func TestProbeHasNoItems(t *testing.T) {
	r := &Run{Job: &sheaf.Job{Split: &sheaf.Split{Glob: "*"}, Task: sheaf.Task{Env: map[string]string{"A": "${row.a}"},
		Config: map[string]any{"module": "/${node.attr.cpu.arch}.wasm", "args": []any{"-i=${item.path}", "$${HOME}", 1}}}}}
	task := r.ProbeJob("us").Task
	const want = "map[args:[-i= $${HOME} 1] module:/${node.attr.cpu.arch}.wasm] map[A:]"
	if got := fmt.Sprint(task.Config, task.Env); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := r.Job.Task.Env["A"]; got != "${row.a}" {
		t.Errorf("got %q in the run's own job, want it unchanged", got)
	}
}
