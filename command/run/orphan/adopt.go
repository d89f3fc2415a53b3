package orphan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/target/unfinished"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// orphanTimeout bounds the wait for the tasks of an orphan to end, and the wait for its next result. Their node may be lost.
	orphanTimeout = time.Minute
	// lingerTime is how long tasks may live after their run was cancelled, or after a temporary cluster has lost its server.
	lingerTime = time.Minute
)

// Adopt stops a run on a shared file system that an earlier invocation of this command has left, and records its successes. It must
// precede the recovery of -o and the listing of items.
func Adopt(ctx context.Context, env target.Env, req *request.Request, earlier *resume.Earlier) error {
	tracker := unfinished.Open(earlier.Dir)
	if tracker.InPlace() == nil {
		return nil
	}
	a := adoption{ui: env.UI, conn: env.Conn, journal: earlier.Journal, outDir: req.Output.Dir, orphan: *tracker.InPlace(),
		guard: earlier.Guard}
	switch {
	case a.orphan.Run == "":
		earlier.Journal.WarnLateChanges(lingerTime)
	case req.Output.DryRun:
		env.UI.Warnf("run %s has outlived its command: without -dry-run, it is stopped, and what it has finished counts",
			phrase.Escape(a.orphan.Run))
	default:
		if err := a.run(ctx); err != nil {
			return err
		}
	}
	if !req.Output.DryRun {
		tracker.ClearInPlace()
	}
	return nil
}

// adoption takes over one orphan.
type adoption struct {
	ui      *output.UI
	conn    *connection.Settings
	journal *uptodate.Earlier
	outDir  string
	orphan  unfinished.InPlaceRun
	guard   outdir.Guard
}

func (a *adoption) run(ctx context.Context) error {
	client, end, err := a.stop(ctx)
	if err == nil && a.orphan.HasResults() {
		err = a.collect(ctx, client, end)
	}
	extendErr := a.journal.Extend(end)
	switch {
	case ctx.Err() != nil:
		return &exit.Error{Code: exit.Interrupted}
	case extendErr != nil:
		return fmt.Errorf("write the state of the run: %w", extendErr)
	case err != nil:
		a.ui.Warnf("run %s has outlived its command, and not all that it has done is known: %s\n"+
			"the other items run again; if it still runs, stop it with `agent job stop %[1]s`",
			phrase.Escape(a.orphan.Run), phrase.Escape(err.Error()))
	}
	return nil
}

// stop returns when the tasks of a run have ended, with the time after which they have written nothing. After an error, that is now.
func (a *adoption) stop(ctx context.Context) (client *api.Client, end time.Time, err error) {
	id := a.orphan.Run
	ctx, cancel := context.WithTimeout(ctx, orphanTimeout)
	defer cancel()
	if client, err = a.conn.RegionClient(a.orphan.Region); err != nil {
		return nil, time.Now(), err
	}
	s, _, err := client.Summary(ctx, id, api.Read{})
	if err != nil {
		return nil, time.Now(), err
	}
	if s.Ended != nil {
		end = *s.Ended
		if s.Partitions.Succeeded+s.Partitions.Failed < s.Partitions.Total { // nodes did not report the end of the others
			end = end.Add(lingerTime)
		}
		return client, end, nil
	}
	a.ui.Notef("stopping run %s, which has outlived its command", phrase.Escape(id))
	evictErr := target.Evict(ctx, client, id)
	if evictErr != nil && !errors.Is(ctx.Err(), context.Canceled) {
		a.ui.Warnf("some tasks of run %s have not reported their end: they may still write, and their items run again", phrase.Escape(id))
	}
	end = time.Now() // even if tasks still write: a later time would attribute the user's next edits to them
	err = target.Stop(ctx, client, id)
	return client, end, err
}

// collect commits and records the successes of a stopped run that its command has missed. It returns the first error.
func (a *adoption) collect(ctx context.Context, client *api.Client, end time.Time) error {
	o := a.orphan
	earlier, err := a.journal.OpenOrphan(end)
	if err != nil {
		return fmt.Errorf("read its state: %w", err)
	}
	defer earlier.Close()
	out := outdir.New(items.GuardDash(a.outDir))
	if o.Staging != "" {
		if err := out.Reopen(o.Staging); err != nil {
			return fmt.Errorf("open its outputs: %w", err)
		}
		defer out.Release()
		out.KeepReplaced, out.Guard = o.KeepReplaced, a.guard
		out.Guard.FindOutput = earlier.FindOutput
		earlier.Visit(out.Protect, func(name string) { out.Reserve(name, outdir.Earlier) })
	}
	c := collector{run: o.Run, client: client, earlier: earlier}
	if o.Staging != "" {
		c.out = out
	}
	err = c.recordAll(ctx)
	place.NoteRestored(a.ui, out.Restored())
	a.ui.Warn(out.ReportKept()...)
	return err
}

// collector records the results of an orphan in the journal of its command.
type collector struct {
	run     string
	client  *api.Client
	earlier *uptodate.Orphan
	out     *outdir.Dir // nil if the run has no {out}
}

// recordAll continues after a result that it cannot record, and returns the first error.
func (c collector) recordAll(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(orphanTimeout, func() { cancel(fmt.Errorf("no result for %v", orphanTimeout)) })
	defer stall.Stop()
	var first error
	err := c.client.Ended(ctx, c.run, api.EndedOptions{Logs: true}, func(e api.Ended) error {
		stall.Stop() // a large log may take longer
		defer stall.Reset(orphanTimeout)
		first = cmp.Or(first, c.record(ctx, e))
		return nil
	})
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return first
}

func (c collector) record(ctx context.Context, e api.Ended) error {
	if c.out != nil && c.out.RestoreEarlier(e.Partition, e.Attempt) { // it ran without its item, so its exit code means nothing
		return nil
	}
	trace := resume.DecodeTrace(e)
	c.earlier.NoteTrace(trace)
	task, missing := c.earlier.Unrecorded(e.Partition)
	if !missing || e.State != sheaf.PartitionSucceeded {
		return nil
	}
	if c.out != nil {
		c.out.NoteTrace(e.Partition, outdir.Consumption{Originals: c.earlier.Consumed(trace)})
	}
	result := resume.NewResult(e, task.Units, trace, resume.WholeStdout(ctx, e, c.openLog))
	return c.earlier.Record(result, func() ([]string, error) { return c.commitOutputs(e, task.Out) })
}

func (c collector) openLog(ctx context.Context, partition int, options api.LogOptions) (io.ReadCloser, error) {
	return c.client.Log(ctx, c.run, partition, options)
}

// commitOutputs moves the files of a success into place, and returns their names. outPath is the task's {out} below -o.
func (c collector) commitOutputs(e api.Ended, outPath string) ([]string, error) {
	if c.out == nil {
		return nil, nil
	}
	if err := os.Rename(c.out.Attempt(e.Partition, e.Attempt), c.out.AbsStaging(e.Partition)); err != nil {
		return nil, err
	}
	return c.out.Commit(e.Partition, outPath)
}
