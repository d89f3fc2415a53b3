package run

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// orphanFile in the state directory has an orphan for as long as a run in place has results that are not collected.
	orphanFile = "orphan"
	// orphanTimeout bounds the wait for the tasks of an orphan to end, and for each of its results. Their node may be lost.
	orphanTimeout = time.Minute
	// lingerTime is how long tasks may live after their run was cancelled, or after a temporary cluster has lost its server.
	lingerTime = time.Minute
)

// orphan is a run whose tasks may write to the user's files after its command has ended.
type orphan struct {
	Run          string // "" on a temporary cluster, which nobody can query later
	Region       string // as selected for the run
	Pieces       bool   // they are cut again, so its results do not count
	Staging      string // "" without {out}
	KeepReplaced bool
}

// recordOrphan prepares for the death of this command, before its run is submitted.
func (t *clusterTarget) recordOrphan(id sheaf.RunID) error {
	if t.journal == nil || t.plan == nil || !t.remoteFlags.sharedFS {
		return nil
	}
	o := orphan{Pieces: t.pieces != nil}
	if t.temporary == nil {
		o.Run, o.Region = string(id), t.Conn.Config().Region
	}
	if t.command.UsesOut() {
		o.Staging, o.KeepReplaced = t.out.StagingName(), t.out.KeepReplaced
	}
	var err error
	if o.Run != "" && !o.Pieces {
		err = t.journal.SaveTasks(t.plan.Len(), func(partition int) (task journal.Task) {
			if task.Units = t.plan.Items(partition); o.Staging != "" {
				task.Out = t.plan.Out(partition)
			}
			return task
		})
	}
	data, _ := json.Marshal(o) // strings and booleans
	if err = errors.Join(err, os.WriteFile(filepath.Join(t.state.Path, orphanFile), data, 0o600)); err != nil {
		return fmt.Errorf("write the state of the run: %w", err)
	}
	return nil
}

func (r *Runner) forgetOrphan() {
	if r.journal != nil {
		_ = os.Remove(filepath.Join(r.state.Path, orphanFile)) // otherwise the next run finds nothing to add
		r.journal.ForgetTasks()
	}
}

// adoptOrphan stops the run in place that this command has left behind, and collects its successes. It must precede the recovery of -o and
// the listing of items.
func (r *Runner) adoptOrphan(ctx context.Context) error {
	if r.journal == nil {
		return nil
	}
	var o orphan
	if data, _ := os.ReadFile(filepath.Join(r.state.Path, orphanFile)); json.Unmarshal(data, &o) != nil { // usually there is none
		return nil //nolint:nilerr // its command has submitted nothing
	}
	id := output.Escape(o.Run)
	switch {
	case o.Run == "":
		r.journal.WarnLateChanges(lingerTime)
	case r.outputFlags.dryRun:
		r.UI.Warnf("run %s has outlived its command: without -dry-run, it is stopped, and what it has finished counts", id)
	default:
		client, end, err := r.stopOrphan(ctx, o.Region, o.Run)
		if err == nil && !o.Pieces {
			err = r.collectOrphan(ctx, client, o, end)
		}
		extendErr := r.journal.ExtendEarlier(end)
		switch {
		case ctx.Err() != nil:
			return &exit.Error{Code: exit.Interrupted}
		case extendErr != nil:
			return fmt.Errorf("write the state of the run: %w", extendErr)
		case err != nil:
			r.UI.Warnf("run %s has outlived its command, and not all that it has done is known: %s\n"+
				"the other items run again; if it still runs, stop it with `agent job stop %[1]s`", id, output.Escape(err.Error()))
		}
	}
	if !r.outputFlags.dryRun {
		r.forgetOrphan()
	}
	return nil
}

// stopOrphan returns when the tasks of a run have ended, with the time after which they have written nothing. After an error, that is now.
func (r *Runner) stopOrphan(ctx context.Context, region, id string) (client *api.Client, end time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, orphanTimeout)
	defer cancel()
	if client, err = r.Conn.RegionClient(region); err != nil {
		return nil, time.Now(), err
	}
	s, _, err := client.Summary(ctx, id, api.Read{})
	if err != nil {
		return nil, time.Now(), err
	}
	if s.Ended != nil {
		if end = *s.Ended; s.Partitions.Succeeded+s.Partitions.Failed < s.Partitions.Total { // nodes did not report the end of the others
			end = end.Add(lingerTime)
		}
		return client, end, nil
	}
	r.UI.Notef("stopping run %s, which has outlived its command", output.Escape(id))
	if evict(ctx, client, id) != nil && !errors.Is(ctx.Err(), context.Canceled) {
		r.UI.Warnf("some tasks of run %s have not reported their end: they may still write, and their items run again", output.Escape(id))
	}
	return client, time.Now(), stopRun(ctx, client, id)
}

// evict stops the tasks of a run in order, and waits for the results of those that have exited.
func evict(ctx context.Context, client *api.Client, id string) error {
	for polls := 0; ; polls++ {
		run, err := client.Change(ctx, id, api.ChangeRequest{Held: new(true), Evict: true})
		if err == nil && run.Partitions.Assigned+run.Partitions.Running == 0 || sheaf.ClassOf(err) == sheaf.Conflict { // or it has ended
			return nil
		}
		if err == nil {
			err = wait.Sleep(ctx, wait.Backoff(baseFlushPoll, maxFlushPoll, polls))
		}
		if err != nil {
			return err
		}
	}
}

// collectOrphan commits and records the successes of a stopped run that its command has missed. It returns the first error.
func (r *Runner) collectOrphan(ctx context.Context, client *api.Client, o orphan, end time.Time) error {
	earlier, err := r.journal.OpenOrphan(end)
	if err != nil {
		return fmt.Errorf("read its state: %w", err)
	}
	defer earlier.Close()
	out := outdir.New(items.GuardDash(r.outputFlags.dir))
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
		if o.Staging != "" && out.RestoreEarlier(e.Partition, e.Attempt) { // see errItemTaken
			return nil
		}
		trace := decodeTrace(e)
		earlier.NoteTrace(trace)
		task, missing := earlier.Unrecorded(e.Partition)
		if !missing || e.State != sheaf.PartitionSucceeded {
			return nil
		}
		err := earlier.Record(newResult(ctx, e, task.Units, trace, openLog), func() ([]string, error) {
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
	r.noteRestored(out.Restored())
	return cmp.Or(err, first)
}
