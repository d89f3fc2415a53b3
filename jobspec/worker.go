package jobspec

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// defaultStartTimeout is enough to download and load a large model.
const defaultStartTimeout = sheaf.Duration(10 * time.Minute)

// worker reads a worker block.
func (b *block) worker() *sheaf.Worker {
	w := &sheaf.Worker{}
	b.durationArg("start_timeout", &w.StartTimeout)
	b.intArg("max_partitions", &w.MaxPartitions)
	b.templateListArg("items", &w.Items)
	b.templateMapArg("row", &w.Row)
	b.templateArg("out", &w.Out)
	b.reportUnknown()
	return w
}

func (c *checker) worker(j *sheaf.Job) {
	if j.Reduce != nil && j.Reduce.Task.Worker != nil {
		c.fail("reduce.task.worker", "a reduce cannot be a worker: it runs once", "", "leave it out")
	}
	const path = "task.worker"
	t, w := &j.Task, j.Task.Worker
	if w == nil {
		return
	}
	switch {
	case !runsProcesses(t):
		c.fail(path, fmt.Sprintf("driver %s does not support workers", quoted(t.Driver)), "", "use exec, apptainer or containerd")
	case j.Isolation == sheaf.IsolationPartition:
		c.fail("isolation", `isolation "partition" cannot be used with a worker, which handles many partitions`, "", "leave it out")
	case j.Split != nil && j.Split.Stdin, t.Workspace != nil && t.Workspace.Stdin != "":
		c.fail(path, "a worker cannot get its items on stdin", "", "leave out stdin, and open the paths in the request's items")
	}
	for _, name := range slices.Sorted(maps.Keys(t.Config)) {
		c.workerConstant("task.config."+name, "config", t.Config[name])
	}
	for _, name := range slices.Sorted(maps.Keys(t.Env)) {
		if strings.HasPrefix(name, shellscript.ValuePrefix) { // it stands for a reference in the script
			c.workerConstant("task.config.args", "script", t.Env[name])
		}
	}
	for _, name := range []string{sheaf.WorkerInVariable, sheaf.WorkerOutVariable} {
		if _, set := t.Env[name]; set {
			c.fail("task.env."+name, fmt.Sprintf("env name %s is reserved: every worker has it", quoted(name)), "", "choose another name")
		}
	}
	c.duration(path+".start_timeout", "start_timeout", w.StartTimeout, time.Millisecond, MaxDelay)
	c.intValue(path+".max_partitions", "max_partitions", w.MaxPartitions)
	for i, s := range w.Items {
		c.template(fmt.Sprintf("%s.items[%d]", path, i), s)
	}
	for _, name := range slices.Sorted(maps.Keys(w.Row)) {
		c.template(fmt.Sprintf("%s.row[%q]", path, name), w.Row[name]) // like an element of a list, it is repeated for each row
	}
	c.template(path+".out", w.Out)
}

// workerConstant checks that a value, which a worker gets at its start, is the same for all partitions.
func (c *checker) workerConstant(path, kind string, value any) {
	var found string
	if sheaf.RefersToAny(&sheaf.Task{Config: map[string]any{"": value}}, func(ref string) bool {
		found = ref
		return isItemReference(ref) || ref == "partition.index" || ref == "execution.id" || ref == "attempt"
	}) {
		c.fail(path, fmt.Sprintf("${%s} cannot be used in the %s of a worker, which handles many partitions", hclReference(found), kind),
			"", "read it from the request: its items, row or env")
	}
}

func (w *writer) worker(x *sheaf.Worker) {
	if x == nil {
		return
	}
	w.open("worker", "")
	w.flush() // an empty one has an effect
	w.durationArg("start_timeout", x.StartTimeout, defaultStartTimeout)
	w.intArg("max_partitions", x.MaxPartitions, 0)
	w.templateListArg("items", x.Items)
	w.stringMapArg("row", x.Row, quoteTemplate)
	if x.Out != "" {
		w.arg("out", quoteTemplate(x.Out))
	}
	w.close()
}
