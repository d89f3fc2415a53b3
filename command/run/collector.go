package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/progress"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/internal/resulttable"
	"github.com/sheaf-run/agent/sheaf"
)

// errOutput stops a run whose outputs cannot be committed. Further tasks would most likely fail the same way.
var errOutput = errors.New("an output cannot be moved into place")

// errItemTaken fails a task in place whose exit code means nothing.
var errItemTaken = errors.New("it ran again without its item, which an earlier attempt had moved to its {out}")

// collector receives the partitions of a run as they end: it commits their {out}, prints their output, and counts them.
type collector struct {
	*Runner
	console *console
	stop    context.CancelCauseFunc // stops the run
	openLog logOpener

	// These belong to the partition whose output is being printed.
	printing               int
	tag                    string
	stdoutLine, stderrLine resulttable.LastLine
	stdoutBegun            bool
	replayBuffer           []byte

	// After Ctrl-C, finish may run while follow is blocked on stdout. So mu is never held during a write to the console.
	mu       sync.Mutex
	finished bool

	counts       sheaf.PartitionCounts
	failures     failures
	attempts     attempts
	gaps         traceGaps
	conflict     string        // how to avoid that two tasks write one path, if they have
	commitErrors map[int]error // of partitions that are not printed yet
	stdoutErr    error
	table        *resultTable // nil without results.csv
	last         api.Ended    // the last partition that has ended
	summary      sheaf.RunSummary
}

func (r *Runner) newCollector() *collector {
	c := &collector{Runner: r, console: newConsole(r.UI), commitErrors: map[int]error{}}
	r.hiddenPath = &hiddenPath{out: r.command.WritesOut(), node: r.uploadsFiles(), started: time.Now()}
	if r.plan != nil {
		c.counts.Total = r.plan.Len()
	}
	if r.hasTable() {
		c.table = newResultTable(r.list.Len())
	}
	c.countFinished()
	return c
}

// follow returns when the run has ended. When ctx is done it stops the run, and still collects the partitions that have finished.
func (c *collector) follow(ctx context.Context, s submission) error {
	output.IgnoreSIGPIPE()
	ctx, c.stop = context.WithCancelCause(ctx)
	defer c.stop(nil)
	followCtx, release := stopWhenDone(ctx, s)
	defer release()
	if !c.once() {
		c.console.setCounts(c.counts)
		defer c.console.showBar(ctx)()
	}
	f := progress.Follower{Client: s.client, Run: s.id, Unordered: c.outputFlags.unordered && !c.once(),
		Live: c.failureFlags.retries == 0 && c.taskFlags.maxMemory == 0, HoldStdout: c.holdsStdout(),
		Ended: func(e api.Ended) error {
			return c.ended(followCtx, s, e)
		}, Output: c.output, Printed: c.printed, Prefetch: s.prefetch, BeforeLongLog: s.beforeLongLog, Spool: s.spool}
	c.openLog = f.OpenLog
	if err := f.Follow(followCtx); err != nil {
		return err
	}
	c.endOutput()
	summary, _, err := s.client.Summary(followCtx, s.id, api.Read{})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.summary = summary
	return err
}

// stopWhenDone stops a run when ctx is done. The context that it returns lasts beyond that, unless the run cannot be stopped.
func stopWhenDone(ctx context.Context, s submission) (followCtx context.Context, release func()) {
	followCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	unregister := context.AfterFunc(ctx, func() {
		if s.beforeStop != nil {
			s.beforeStop(followCtx)
		}
		if _, err := s.client.Stop(followCtx, s.id); err != nil && sheaf.ClassOf(err) != sheaf.Conflict { // it may have ended
			cancel(fmt.Errorf("stop the run: %w", err))
		}
	})
	return followCtx, func() { unregister(); cancel(nil) }
}

// ended commits or discards the {out} of a partition, as soon as it has ended, and records a success.
func (c *collector) ended(ctx context.Context, s submission, e api.Ended) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.finished {
		return context.Canceled
	}
	c.last = e
	c.noteAttempts(e)
	trace := c.noteTrace(e)
	c.finishPiece(e.Partition)
	taken := c.remoteFlags.sharedFS && c.taskFlags.on != localName && c.command.UsesOut() && c.out.RestoreEarlier(e.Partition, e.Attempt)
	if e.State == sheaf.PartitionFailed {
		c.counts.Failed++
		if c.command.UsesOut() {
			c.out.Discard(e.Partition)
		}
	} else if taken {
		c.counts.Failed++
		c.commitErrors[e.Partition] = errItemTaken
	} else if outputs, err := c.commit(s, e); err != nil {
		c.counts.Failed++
		c.commitErrors[e.Partition], c.conflict = err, cmp.Or(c.conflict, conflictHint(err))
		if _, kept := errors.AsType[*project.KeptError](err); !kept { // that concerns only this partition
			c.stop(errOutput)
		}
	} else {
		c.counts.Succeeded++
		if s.isStale == nil || !s.isStale(e.Partition) {
			c.record(ctx, e, trace, outputs)
		}
		c.checkpoints.remove(e.Partition)
	}
	c.console.setCounts(c.counts)
	return nil
}

// commit moves the files of a successful partition into place, and returns the names of those below -o.
func (c *collector) commit(s submission, e api.Ended) ([]string, error) {
	if s.receive == nil {
		return c.commitOut(e.Partition)
	}
	return s.receive(e, func() ([]string, error) { return c.commitOut(e.Partition) })
}

// output prints a chunk of a partition's output.
func (c *collector) output(partition int, stderr bool, data []byte) error {
	c.beginOutput(partition)
	c.replayBefore(partition)
	if !stderr {
		c.stdoutBegun = true
		c.hiddenPath.checkStdout(data)
	}
	switch {
	case stderr:
		_, _ = c.stderrLine.Write(data) // it never fails
	case c.table != nil:
		_, _ = c.stdoutLine.Write(data)
	}
	if c.outputFlags.tag && c.tag == "" && !c.once() {
		c.tag = output.Escape(c.label(partition)) + "\t"
	}
	c.checkStdout(c.console.write(stderr, c.tag, data))
	return nil
}

// beginOutput ends the output of an earlier partition that was printed live and then cancelled, so that it never reached printed.
func (c *collector) beginOutput(partition int) {
	if partition != c.printing {
		c.endOutput()
		c.printing = partition
	}
}

// endOutput ends the output of the current partition.
func (c *collector) endOutput() {
	if !c.once() {
		c.checkStdout(c.console.endLines(c.outputFlags.tag))
	}
	c.tag, c.stdoutBegun, c.stdoutLine, c.stderrLine = "", false, resulttable.LastLine{}, resulttable.LastLine{}
}

// checkStdout stops the run if a write to stdout has failed. The partitions that have finished by then are still committed.
func (c *collector) checkStdout(err error) {
	if err == nil {
		return
	}
	c.stop(err)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stdoutErr = err
}

// printed records the outcome of a partition after its last output.
func (c *collector) printed(e api.Ended) error {
	c.beginOutput(e.Partition)
	lastLine, message := c.stdoutLine.String(), c.stderrLine.String()
	c.endOutput()

	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.commitErrors[e.Partition]; err != nil {
		e.State = sheaf.PartitionFailed
		f := failure{partition: e.Partition, label: c.label(e.Partition), cause: errOutput.Error(), message: err.Error()}
		if errors.Is(err, errItemTaken) {
			f.cause, f.message = f.message, ""
		}
		c.failures.add(f)
	} else if e.State == sheaf.PartitionFailed {
		cause, hint := c.describeFailure(e)
		if c.command.WritesOut() && !c.command.NeedsRelativeOut() && joinedOut.MatchString(message) {
			hint = joinedOutHint
		}
		c.failures.add(failure{partition: e.Partition, label: c.label(e.Partition), cause: cause, message: message, hint: hint})
	}
	if c.table != nil {
		for _, item := range c.plan.Items(e.Partition) {
			c.table.results[item] = result{lastLine, int16(e.ExitCode), e.State}
		}
	}
	return nil
}
