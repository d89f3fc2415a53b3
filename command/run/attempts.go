package run

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/data/records"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// attempts tracks the tasks whose results are not those of one whole execution. A task has the stdout and outputs of its last attempt:
// those of earlier ones may be lost with their node, and nothing shows how much of them their checkpoint covers.
type attempts struct {
	restored  map[int]bool // partitions that start with the checkpoint of an earlier command
	continued int          // tasks of this run that have succeeded, and may have continued from a checkpoint
	example   int          // the first of those partitions
	repeated  bool         // a task ran again after some of its stdout was printed

	files *journal.Checkpoints // nil if checkpoints do not outlive the run
}

// reviseCheckpoints removes the stale checkpoints, and finds the partitions that have one. It must be called before any task starts.
func (c *collector) reviseCheckpoints() (err error) {
	if !c.failureFlags.checkpoint || c.journal == nil || c.plan == nil {
		return nil
	}
	a := &c.attempts
	if a.files, err = c.journal.Checkpoints(); err != nil {
		return fmt.Errorf("compare the files of checkpoints: %w", err)
	}
	a.restored = map[int]bool{}
	for partition := range c.plan.Len() {
		units := c.plan.Items(partition)
		key := c.journal.TaskKey(units)
		if kept, err := a.files.Revise(units, key, filepath.Join(c.state.Path, "checkpoints", key, "checkpoint")); err != nil {
			return fmt.Errorf("remove a stale checkpoint: %w", err)
		} else if kept {
			a.restored[partition] = true
		}
	}
	return a.files.Save()
}

// seesCheckpoints reports whether this process or a script looks into the checkpoint directory before each attempt.
func (r *Runner) seesCheckpoints() bool {
	return r.checkpoints != "" && r.taskFlags.on == localName || r.sharesCheckpoints() && !r.workerFlags.enabled
}

// holdsStdout reports whether stdout is printed only when its task has ended, because the task runs again if its node is lost.
func (r *Runner) holdsStdout() bool {
	return !r.once() && r.taskFlags.on != localName && r.taskFlags.on != containerd
}

// continues reports whether the last attempt of a partition may have started from a checkpoint.
func (c *collector) continues(e api.Ended) bool {
	if c.seesCheckpoints() {
		return c.checkpoints.continued(e.Partition)
	}
	saved := e.Attempt > 1 && (c.anySaved == nil || c.anySaved()) // earlier attempts may have been lost, or only queued
	return c.failureFlags.checkpoint && (saved || c.checkpoints != "" && c.attempts.restored[e.Partition])
}

// noteAttempts must be called for an ended partition before the rest of its output is printed.
func (c *collector) noteAttempts(e api.Ended) {
	a := &c.attempts
	if a.files != nil && e.State == sheaf.PartitionFailed {
		if err := a.files.Failed(c.plan.Items(e.Partition)); err != nil {
			c.UI.Warnf("cannot record the files of a checkpoint: %v", err)
		}
	}
	if e.State == sheaf.PartitionSucceeded && c.continues(e) {
		if a.continued++; a.continued == 1 {
			a.example = e.Partition
		}
	}
	a.repeated = a.repeated || e.Attempt > 1 && c.printing == e.Partition && c.stdoutBegun
}

// runWarnings returns the warnings of the run, except the one about checkpoints that warnAttempts gives with the name of an item, and
// those that a flag silences.
func (c *collector) runWarnings() []string {
	warnings := c.summary.Warnings
	if c.lateWarnings != nil {
		warnings = c.lateWarnings
	}
	return slices.DeleteFunc(slices.Clone(warnings), func(w string) bool {
		return c.attempts.continued > 0 && strings.Contains(w, "$"+sheaf.CheckpointVariable) ||
			c.itemFlags.uneven && strings.HasPrefix(w, shard.IncompleteGroupsWarning) ||
			c.pieceFlags.header != nil && strings.HasPrefix(w, records.UnsetHeaderWarning)
	})
}

// warnAttempts warns about results with gaps or repeats. It includes the tasks that -resume has printed again.
func (c *collector) warnAttempts() {
	if c.attempts.repeated {
		c.UI.Warnf("stdout may repeat lines: a task ran again after some of its output was printed\n" +
			"to print only the last attempt, add -retries 1")
	}
	count, example := 0, ""
	if c.journal != nil {
		if n, member := c.journal.Continued(); n > 0 {
			count, example = n, c.list.TaskName(member, 1)
		}
	}
	if count += c.attempts.continued; count == 0 {
		return
	}
	tasks := output.Count(count, "task")
	if !c.once() {
		if example == "" {
			example = c.label(c.attempts.example)
		}
		tasks += ", such as " + output.Escape(output.Shorten(example, maxMessageBytes)) + ","
	}
	if !c.seesCheckpoints() {
		tasks += " may have"
	}
	c.UI.Warnf("stdout and outputs may be incomplete: %s continued from a checkpoint, and only what the last attempt wrote is kept\n"+
		"to keep everything, write it under $SHEAF_CHECKPOINT_DIR, and move or print it at the end", tasks)
}
