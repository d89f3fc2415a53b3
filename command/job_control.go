package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

// changeCommand returns a command that changes a run and prints its new state.
func changeCommand(e *env, use, short, long string,
	change func(*api.Client, context.Context, string) (sheaf.RunStub, error)) *cobra.Command {
	return runIDCommand(e, use, short, long, func(ctx context.Context, client *api.Client, id string) error {
		run, err := change(client, ctx, id)
		if err != nil {
			return err
		}
		return e.ui.Resultf(run, string(run.ID), "%s %s: %s", run.ID, output.RunStatus(run), output.PartitionCounts(run.Partitions))
	})
}

func jobHold(e *env) *cobra.Command {
	return changeCommand(e, "hold JOB", "Pause scheduling for a run",
		"Pauses a run: no more partitions start, including those that wait on nodes. Running partitions continue. `agent job "+
			"release` resumes the run.",
		(*api.Client).Hold)
}

func jobRelease(e *env) *cobra.Command {
	return changeCommand(e, "release JOB", "Resume scheduling for a run", "Resumes a run that `agent job hold` has paused.",
		(*api.Client).Release)
}

func jobUpdate(e *env) *cobra.Command {
	var req api.ChangeRequest
	c := changeCommand(e, "update JOB", "Change the priority or parallelism of a run",
		"Changes the scheduling of an unfinished run. A higher priority takes effect when slots become free. A lower parallelism "+
			"stops no running partitions,\n"+
			"but withdraws those that wait on nodes. The submitted job does not change.",
		func(client *api.Client, ctx context.Context, run string) (sheaf.RunStub, error) {
			return client.Change(ctx, run, req)
		})
	c.Example = "  agent job update -priority 90 thumbnails\n  agent job update -parallelism 20 last"
	f := c.Flags()
	priority := f.Int("priority", 0, "priority over other runs, 1 to 100")
	parallelism := f.Int("parallelism", 0, "maximum number of concurrent partitions; 0 means no limit")
	c.PreRunE = func(*cobra.Command, []string) error {
		if f.Changed("priority") {
			req.Priority = priority
		}
		if f.Changed("parallelism") {
			req.Parallelism = parallelism
		}
		if req == (api.ChangeRequest{}) {
			return exit.Usagef("no change is given: set -priority or -parallelism")
		}
		return nil
	}
	return c
}

func jobRetry(e *env) *cobra.Command {
	var req api.RetryRequest
	var partitions, memory string
	c := changeCommand(e, "retry JOB", "Run partitions again",
		"Runs partitions again in the same run: the failed and cancelled ones, the given ones, or those whose outputs were lost.\n"+
			"They read the files that the split listed. If an input has changed since then, submit the job again instead.",
		func(client *api.Client, ctx context.Context, run string) (_ sheaf.RunStub, err error) {
			if req.Partitions, err = parsePartitions(partitions); err != nil {
				return sheaf.RunStub{}, err
			}
			if countTrue(req.Failed, req.Lost, req.Partitions != nil) > 1 {
				return sheaf.RunStub{}, exit.Usagef("-failed, -lost and -partition cannot be combined: set one of them")
			}
			if memory != "" {
				if req.Memory, err = flagjob.ParseMemory("memory", memory); err != nil {
					return sheaf.RunStub{}, err
				}
			}
			req.Failed = !req.Lost && req.Partitions == nil
			return client.Retry(ctx, run, req)
		})
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		if last := e.conn.LocalRun(args[0]); last != nil {
			return exit.Usagef("cannot retry %s: it is a local run\nrepeat its command with -only-failed after `agent run`", last.Run)
		}
		return nil
	}
	c.Flags().BoolVar(&req.Failed, "failed", false, "retry the failed and cancelled partitions (default)")
	c.Flags().BoolVar(&req.Lost, "lost", false, "retry the partitions whose outputs were lost")
	c.Flags().StringVar(&partitions, "partition", "", "retry the partitions in `LIST`, for example 3,7-9")
	c.Flags().StringVar(&memory, "memory", "", "give each task this `SIZE` of memory from now on, for example 4G; the run must have ended")
	return c
}

func countTrue(conditions ...bool) (n int) {
	for _, c := range conditions {
		if c {
			n++
		}
	}
	return n
}

// parsePartitions parses the value of -partition. It returns nil for "".
func parsePartitions(list string) (sheaf.Ranges, error) {
	if list == "" {
		return nil, nil
	}
	return sheaf.ParseRanges(list)
}

func jobStop(e *env) *cobra.Command {
	c := changeCommand(e, "stop JOB... | -filter EXPRESSION", "Cancel runs",
		"Cancels a run: it stops running tasks and keeps committed outputs. Stopping a finished run is not an error.\n"+
			"JOB may be . for the newest `agent run` of this directory.\n"+
			"Of several runs it stops all that it can, even if one does not exist.\n"+
			"With -filter it lists all unfinished runs that match, asks for confirmation, and cancels them.",
		(*api.Client).Stop)
	c.Example = "  agent job stop resize-4f2a thumbs-91c0\n  agent job stop -filter 'name == \"resize\"'"
	bulk := &bulkChange{
		ui: e.ui, conn: e.conn, verb: "stop", pastTense: "stopped", skipReason: "have ended",
		applies: func(s sheaf.RunStatus) bool { return !s.Terminal() },
		change: func(ctx context.Context, client *api.Client, r sheaf.RunStub) (sheaf.RunStub, error) {
			return client.Stop(ctx, string(r.ID))
		},
	}
	return bulk.extend(withLocalRuns(e, c, func(ctx context.Context, r *localrun.Record) error { return stopLocalRun(ctx, e.ui, r) }))
}

func jobDelete(e *env) *cobra.Command {
	c := runIDCommand(e, "delete JOB | -filter EXPRESSION", "Delete finished runs",
		"Deletes a finished run with its outputs and logs.\n"+
			"With -filter it lists all finished runs that match, asks for confirmation, and deletes them.",
		func(ctx context.Context, client *api.Client, name string) error {
			run, _, err := client.Run(ctx, name, api.Read{})
			if err != nil {
				return err
			}
			if err := client.Delete(ctx, string(run.ID)); err != nil {
				return err
			}
			return e.ui.Resultf(run.RunStub, string(run.ID), "%s deleted", run.ID)
		})
	c.Example = "  agent job delete resize-4f2a\n  agent job delete -filter 'name == \"resize\" && status == \"failed\"'"
	bulk := &bulkChange{
		ui: e.ui, conn: e.conn, verb: "delete", pastTense: "deleted", consequence: " with their outputs and logs",
		skipReason: "are unfinished", applies: sheaf.RunStatus.Terminal,
		change: func(ctx context.Context, client *api.Client, r sheaf.RunStub) (sheaf.RunStub, error) {
			return r, client.Delete(ctx, string(r.ID))
		},
	}
	return bulk.extend(c)
}
