package collect

import (
	"cmp"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// caveats notes the tasks whose results are less than they seem. A task has the stdout and the outputs of its last attempt only: those of
// earlier ones may be lost with their node, and nothing shows how much of them their checkpoint covers.
type caveats struct {
	continued sample            // tasks that have succeeded, and may have continued from a checkpoint
	untraced  sample            // tasks that have succeeded, and should have had a trace
	gap       string            // why the first of those has none
	missed    *deps.MissedError // of a task that has failed by itself; may be nil
	repeated  bool              // a task ran again after some of its stdout was printed
}

// sample counts partitions, and keeps the first as an example.
type sample struct{ count, first int }

func (s *sample) add(partition int) {
	if s.count == 0 {
		s.first = partition
	}
	s.count++
}

// add must be called for an ended partition before the rest of its output is printed. trace may be nil.
func (c *caveats) add(e api.Ended, trace *deps.Trace, continued, hasBegunStdout bool) {
	if continued {
		c.continued.add(e.Partition)
	}
	if trace != nil && trace.Warning() != "" && e.State == sheaf.PartitionSucceeded {
		c.untraced.add(e.Partition)
		c.gap = cmp.Or(c.gap, trace.Gap)
	}
	if e.Attempt > 1 && hasBegunStdout {
		c.repeated = true
	}
}

// warn prints the warnings of the agent's run, and then the caveats.
func (c *caveats) warn(ui *output.UI, in execution.Inputs, ofRun []string) {
	w := in.Work
	for _, warning := range ofRun {
		if !c.isRedundant(warning) {
			ui.WarnEscaped(warning)
		}
	}
	if c.repeated {
		ui.Warnf("stdout may repeat lines: a task ran again after some of its output was printed\n" +
			"to print only the last attempt, add -retries 1")
	}
	if c.missed != nil {
		ui.Warnf("a task has failed, and %v\n%s", c.missed, c.missed.Hint())
	}
	c.warnContinued(ui, in)
	if c.untraced.count > 0 && w.Request.Resume.SkipsItems() {
		ui.Warnf("%s ran without a trace, such as that of %q: %s\n"+
			"name the files that tasks read with -with PATH, and "+phrase.RemedyNoTrace,
			phrase.Count(c.untraced.count, "task"), workload.Shorten(w.Label(c.untraced.first)), phrase.Escape(c.gap))
	}
}

// isRedundant reports whether warnContinued gives a warning of the agent with the name of an item.
func (c *caveats) isRedundant(warning string) bool {
	return c.continued.count > 0 && strings.Contains(warning, "$"+sheaf.CheckpointVariable)
}

// warnContinued warns about results with gaps. It includes the tasks that -resume has printed again.
func (c *caveats) warnContinued(ui *output.UI, in execution.Inputs) {
	w := in.Work
	count, example := c.continued.count, ""
	if in.State.CanResume() {
		if earlier, member := in.State.Progress.Continued(); earlier > 0 {
			count += earlier
			example = w.List.TaskName(member, 1)
		}
	}
	if count == 0 {
		return
	}
	tasks := phrase.Count(count, "task")
	if !w.Once() {
		if example == "" {
			example = w.Label(c.continued.first)
		}
		tasks += ", such as " + phrase.Escape(workload.Shorten(example)) + ","
	}
	if !in.Checkpoints.DetectsContinuation() {
		tasks += " may have"
	}
	ui.Warnf("stdout and outputs may be incomplete: %s continued from a checkpoint, and only what the last attempt wrote is kept\n"+
		"to keep everything, write it under $SHEAF_CHECKPOINT_DIR, and move or print it at the end", tasks)
}
