package command

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/runner"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

func jobStatus(e *env) *cobra.Command {
	var watch, brief bool
	c := runIDCommand(e, "status [JOB]", "Show a run's progress",
		"Shows a run's progress. JOB is an ID, a unique prefix of one, a job's name (its latest run), . for the newest "+
			"`agent run` of this directory, or last (default): the run that you submitted last.",
		func(ctx context.Context, client *api.Client, run string) error {
			s, _, err := client.Summary(ctx, run, api.Read{})
			if err != nil {
				return err
			}
			var outcome error
			if watch {
				if !s.Status.Terminal() {
					if s, err = progress.Watch(ctx, e.ui, client, string(s.ID)); err != nil {
						return silenceInterrupt(ctx, err)
					}
				}
				outcome = exit.ForRun(s.RunStub)
			}
			if brief {
				_, err := fmt.Fprintln(e.ui.Stdout, briefStatus(s.Status))
				return errors.Join(err, outcome)
			}
			progress.FetchLogGaps(ctx, client, &s)
			ok, err := e.ui.Encode(s, string(s.ID))
			if !ok {
				progress.PrintStatus(e.ui, s, e.conn.RunArgs(s.ID), nodeLabeler(ctx, client))
			}
			return errors.Join(err, outcome)
		})
	c.Flags().BoolVar(&watch, "watch", false, "follow the run until it ends, and exit with its outcome")
	c.Flags().BoolVar(&brief, "brief", false, "print one word, for workflow engines: running, success or failed")
	c.PreRun = func(c *cobra.Command, _ []string) {
		if brief {
			ignored.Brief.Warn(e.ui, c.Flags())
		}
	}
	return withLocalRuns(e, c, func(ctx context.Context, r *localrun.Record) error {
		return printLocalStatus(ctx, e.ui, r, watch, brief)
	})
}

// nodeLabeler returns a function that names a node. A token need not be allowed to read nodes, so after an error it shows only IDs.
func nodeLabeler(ctx context.Context, client *api.Client) func(sheaf.NodeID) string {
	var err error
	return func(id sheaf.NodeID) string {
		var n sheaf.Node
		if err == nil && !sheaf.IsRegionNode(id) {
			n, _, err = client.Node(ctx, string(id), api.Read{})
		}
		return output.NodeLabel(n.Name, id)
	}
}

// briefStatus returns the word that Snakemake expects for a status. A run that waits is running, and a cancelled one has failed.
func briefStatus(s sheaf.RunStatus) string {
	switch {
	case !s.Terminal():
		return "running"
	case s == sheaf.RunSucceeded:
		return "success"
	}
	return "failed"
}

func jobWait(e *env) *cobra.Command {
	r := newRunner(e)
	c := runIDCommand(e, "wait JOB", "Wait until a run ends", "Waits until a run ends, and exits with its outcome.", r.Wait)
	c.Flags().DurationVar(&r.Timeout, "timeout", 0, "stop waiting after this time")
	return withLocalRuns(e, c, func(ctx context.Context, record *localrun.Record) error {
		ctx, cancel := runner.WithTimeout(ctx, r.Timeout, 0)
		defer cancel()
		err := printLocalStatus(ctx, e.ui, record, true, false)
		if runner.TimedOut(ctx) {
			return exit.Errorf(exit.TimedOut, "%s has not ended within %s", record.ID, r.Timeout)
		}
		return err
	})
}

// silenceInterrupt returns a silent error if Ctrl-C has cancelled ctx, and otherwise err.
func silenceInterrupt(ctx context.Context, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return &exit.Error{Code: exit.Interrupted}
	}
	return err
}

func jobInspect(e *env) *cobra.Command {
	return runIDCommand(e, "inspect JOB", "Show a run and its job as JSON", "Prints a run and its complete job as JSON.",
		func(ctx context.Context, client *api.Client, id string) error {
			run, _, err := client.Run(ctx, id, api.Read{})
			if err != nil {
				return err
			}
			if !e.ui.Structured() {
				e.ui.JSON = true
			}
			_, err = e.ui.Encode(run, string(run.ID))
			return err
		})
}

func jobExplain(e *env) *cobra.Command {
	return partitionCommand(e, "explain JOB[/PARTITION]", "Explain the state of a run or partition",
		"Explains why a run waits, and why a partition ran on its node, ran again, or has not run.",
		func(ctx context.Context, client *api.Client, run string, index int) error {
			explanation, err := client.Explain(ctx, run, index)
			if err != nil {
				return err
			}
			if ok, err := e.ui.Encode(explanation); ok {
				return err
			}
			e.ui.Printf("%s is %s\n", explanation.Subject, explanation.State)
			for _, reason := range explanation.Reasons {
				node := ""
				if reason.Node != "" {
					node = output.NodeLabel(reason.Name, reason.Node) + ": "
				}
				e.ui.Printf("  %s%s\n", node, phrase.Escape(reason.What))
			}
			return nil
		})
}
