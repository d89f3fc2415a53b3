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
	"github.com/sheaf-run/agent/command/connection"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/run/target"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// orphanTimeout bounds the wait for the tasks of an orphan to end, and for each of its results. Their node may be lost.
	orphanTimeout = time.Minute
	// lingerTime is how long tasks may live after their run was cancelled, or after a temporary cluster has lost its server.
	lingerTime = time.Minute
)

// Adopt stops the run in place that this command has left behind, and collects its successes. It must precede the recovery of -o and the
// listing of items.
func Adopt(ctx context.Context, env target.Env, req *request.Request, earlier *resume.Earlier) error {
	tracker := Open(earlier.Dir)
	if tracker == nil || tracker.record.InPlace == nil {
		return nil
	}
	a := adoption{ui: env.UI, conn: env.Conn, journal: earlier.Journal, outDir: req.Output.Dir, orphan: *tracker.record.InPlace}
	switch {
	case a.orphan.Run == "":
		earlier.Journal.WarnLateChanges(lingerTime)
	case req.Output.DryRun:
		env.UI.Warnf("run %s has outlived its command: without -dry-run, it is stopped, and what it has finished counts",
			output.Escape(a.orphan.Run))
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
	journal *journal.Earlier
	outDir  string
	orphan  inPlaceRun
}

func (a *adoption) run(ctx context.Context) error {
	client, end, err := a.stop(ctx)
	if err == nil && !a.orphan.Pieces {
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
			output.Escape(a.orphan.Run), output.Escape(err.Error()))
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
	a.ui.Notef("stopping run %s, which has outlived its command", output.Escape(id))
	if target.Evict(ctx, client, id) != nil && !errors.Is(ctx.Err(), context.Canceled) {
		a.ui.Warnf("some tasks of run %s have not reported their end: they may still write, and their items run again", output.Escape(id))
	}
	return client, time.Now(), target.Stop(ctx, client, id)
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
		out.KeepReplaced = o.KeepReplaced
		earlier.Visit(out.Protect, func(name string) { out.Reserve(name, outdir.Earlier) })
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stall := time.AfterFunc(orphanTimeout, cancel)
	defer stall.Stop()
	var first error
	openLog := func(ctx context.Context, partition int, options api.LogOptions) (io.ReadCloser, error) {
		return client.Log(ctx, o.Run, partition, options)
	}
	err = client.Ended(ctx, o.Run, api.EndedOptions{Logs: true}, func(e api.Ended) error {
		stall.Stop()
		defer stall.Reset(orphanTimeout)
		if o.Staging != "" && out.RestoreEarlier(e.Partition, e.Attempt) { // it ran without its item, so its exit code means nothing
			return nil
		}
		trace := resume.DecodeTrace(e)
		earlier.NoteTrace(trace)
		task, missing := earlier.Unrecorded(e.Partition)
		if !missing || e.State != sheaf.PartitionSucceeded {
			return nil
		}
		err := earlier.Record(resume.NewResult(ctx, e, task.Units, trace, openLog), func() ([]string, error) {
			if o.Staging == "" {
				return nil, nil
			}
			if err := os.Rename(out.Attempt(e.Partition, e.Attempt), out.AbsStaging(e.Partition)); err != nil {
				return nil, err
			}
			return out.Commit(e.Partition, task.Out)
		})
		first = cmp.Or(first, err)
		return nil
	})
	place.NoteRestored(a.ui, out.Restored())
	return cmp.Or(err, first)
}
