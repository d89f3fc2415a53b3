package sandbox

import (
	"maps"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// coveredNames are the references and arguments that every client at the floor understands. Add to this list only when the floor rises: a
// new name needs a rule in level.ForJob.
var coveredNames = []string{
	"partition.index", "partition.count", "job.id", "job.name", "execution.id", "attempt", "node.name", "execution.dir", "execution.slot",
	"item.number", "item.key", "item.path", "item.paths", "item.name", "item.dir", "item.stem", "item.name_stem",
	"item.rel_path", "item.rel_dir", "item.rel_stem",
	"image", "entrypoint", "args", "registry_secret", "host_paths", "command", "work_dir", "module", "cwd", "writable_root", "shell",
}

// TestEveryNameHasALevel: a client cannot run a task with a name that it does not know.
func TestEveryNameHasALevel(t *testing.T) {
	check := func(name, driver string, config map[string]any) {
		job := &sheaf.Job{Task: sheaf.Task{Driver: driver, Config: config}}
		if got, _ := level.ForJob(job); got <= level.Floor && !slices.Contains(coveredNames, name) {
			t.Errorf("%s of %s: got level %d, want one above the floor", name, driver, got)
		}
	}
	for _, name := range slices.Concat(sheaf.References, sheaf.ItemReferences, slices.Collect(maps.Keys(references)),
		slices.Collect(maps.Keys(itemReferences))) {
		check(name, "exec", map[string]any{"args": []any{"${" + name + "}"}})
	}
	for driver, s := range schema.BuiltIn() {
		for _, a := range s.Attributes {
			if driver != "mock" {
				check(a.Name, driver, map[string]any{a.Name: "value"})
			}
		}
	}
}
