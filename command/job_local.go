package command

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localstatus"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

// localFunc is the body of a command for a run that `agent run` has recorded on a machine with this home directory.
type localFunc func(ctx context.Context, r *localrun.Record) error

// withLocalRuns makes a command about one run call local if its argument names a run of `agent run`.
func withLocalRuns(e *env, c *cobra.Command, local localFunc) *cobra.Command {
	viaAgent := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) != 1 {
			return viaAgent(c, args)
		}
		r, err := findLocalRun(c.Context(), e, args[0])
		if err != nil {
			return err
		}
		if r == nil {
			return hintLocalRuns(e, viaAgent(c, args))
		}
		localrun.Confirm(c.Context(), r)
		return silenceInterrupt(c.Context(), local(c.Context(), r))
	}
	return c
}

// hintLocalRuns changes the remedy for a missing agent if the user has configured none, and has runs of `agent run`.
func hintLocalRuns(e *env, err error) error {
	if !isRefused(err) || e.conn.Config().Address != "" || len(localrun.List()) == 0 {
		return err
	}
	apiErr, _ := errors.AsType[*sheaf.Error](err)
	return apiErr.WithHint("no run of `agent run` has that name either: `agent job list` lists them")
}

// findLocalRun returns the record of the run with this name, or nil if the command must query an agent instead.
func findLocalRun(ctx context.Context, e *env, name string) (*localrun.Record, error) {
	if name == localrun.Here { // no agent knows the working directory
		return localrun.Find(name)
	}
	selectsAgent := e.conn.Flags.Address != "" || e.conn.Flags.Region != ""
	if selectsAgent || name == "last" { // the connection resolves "last", which may be a run of `agent job run`
		return nil, nil
	}
	r, err := localrun.Find(name)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return findSimilarRun(ctx, e, name), nil
	}
	if prefersAgent(e, r, name) {
		return nil, nil
	}
	return r, nil
}

// findSimilarRun returns the record for a job's name or the beginning of an ID, or nil. An agent would know these names too, so it returns
// nil if one is configured or running.
func findSimilarRun(ctx context.Context, e *env, name string) *localrun.Record {
	r := localrun.FindSimilar(name)
	if r == nil || e.conn.Config().Address != "" {
		return nil
	}
	client, err := e.conn.Client()
	if err == nil {
		_, err = client.Levels(ctx)
	}
	if !isRefused(err) {
		return nil
	}
	return r
}

// prefersAgent reports whether an agent has more details about a run than its record.
func prefersAgent(e *env, r *localrun.Record, name string) bool {
	switch {
	case r.Detached: // only the record has its output and its exit code
		return false
	case r.OnCluster:
		return true
	}
	canOpenData := r.Ended != nil || (r.IsRunning() && r.IsOnThisHost())
	return canOpenData && e.conn.LocalRun(name) != nil
}

// printLocalStatus is `job status` for a record.
func printLocalStatus(ctx context.Context, ui *output.UI, r *localrun.Record, watch, brief bool) error {
	var outcome error
	if watch {
		if err := watchLocalRun(ctx, ui, r); err != nil {
			return err
		}
		outcome = localstatus.Outcome(r.Info)
	}
	if brief {
		status := r.Status
		if status == localrun.Silent {
			status = sheaf.RunFailed
		}
		ui.Println(briefStatus(status))
		return outcome
	}
	ok, err := ui.Encode(r, string(r.ID))
	if !ok {
		localstatus.Print(ui, r.Info)
	}
	return errors.Join(err, outcome)
}

// watchLocalRun prints the progress of a run whenever it has changed, until the run has ended.
func watchLocalRun(ctx context.Context, ui *output.UI, r *localrun.Record) error {
	var shown sheaf.PartitionCounts
	return r.Await(ctx, func() error {
		if r.IsRunning() && r.Partitions != shown && !ui.Structured() {
			shown = r.Partitions
			ui.Hintf("%s  %s  %s", time.Now().Format(time.TimeOnly), r.ID, localstatus.Progress(r.Info))
		}
		return nil
	})
}

// stopLocalRun is `job stop` for a record. It waits for the end of the command, so that the next one can continue the run.
func stopLocalRun(ctx context.Context, ui *output.UI, r *localrun.Record) error {
	if r.Ended == nil {
		if err := localrun.RequestStop(r.Path); err != nil {
			return err
		}
	}
	if err := r.Await(ctx, nil); err != nil {
		return err
	}
	return ui.Resultf(r, string(r.ID), "%s  %s", r.ID, localstatus.Progress(r.Info))
}

// listLocalRuns is `job list` without an agent.
func listLocalRuns(ui *output.UI, records []*localrun.Record) error {
	rows := [][]string{{"ID", "STATUS", "DONE", "OF", "FAILED", "SUBMITTED", "HOST", "DIRECTORY"}}
	var ids []string
	for _, r := range records {
		rows = append(rows, runRow(r.RunStub, string(r.Status), output.Duration(time.Since(r.Submitted))+" ago", r.Host, r.Dir))
		ids = append(ids, string(r.ID))
	}
	return ui.ResultTable(records, rows, ids...)
}

// withLocalList makes `job list` show the runs of `agent run` if no agent is configured, and none runs at the default address.
func withLocalList(e *env, c *cobra.Command) *cobra.Command {
	viaAgent := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		err := viaAgent(c, args)
		conf := e.conn.Config()
		needsAgent := conf.Address != "" || conf.Region != "" || slices.ContainsFunc([]string{"filter", "per-page"}, c.Flags().Changed)
		if !isRefused(err) || needsAgent {
			return err
		}
		if records := localrun.List(); len(records) > 0 {
			localrun.Confirm(c.Context(), records...)
			if !e.ui.Structured() && !c.Flags().Changed("via") {
				e.ui.Hintf("no agent is running, so these are the runs of `agent run` with your home directory")
			}
			return listLocalRuns(e.ui, records)
		}
		return err
	}
	return c
}

// isRefused reports whether nothing listens at the address of an agent.
func isRefused(err error) bool {
	apiErr, ok := errors.AsType[*sheaf.Error](err)
	return ok && errors.Is(apiErr.Err, syscall.ECONNREFUSED)
}

// withLocalLogs makes `job logs` print the output that a detached run has kept in its record, unless flags select a part of it. For other
// requests it replaces . by the ID of its run.
func withLocalLogs(e *env, c *cobra.Command, options *api.LogOptions) *cobra.Command {
	viaAgent := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		name, partition, hasPartition := strings.Cut(args[0], "/")
		r, err := findLocalRun(c.Context(), e, name)
		if err != nil {
			return err
		}
		if r == nil {
			return viaAgent(c, args)
		}
		isWhole := !hasPartition && !e.ui.Structured() &&
			!slices.ContainsFunc([]string{"failed", "partition", "reduce", "attempt", "tail"}, c.Flags().Changed)
		switch {
		case r.Detached && isWhole:
			return silenceInterrupt(c.Context(), printKeptOutput(c.Context(), e.ui, r, options))
		case !r.OnCluster && e.conn.LocalRun(string(r.ID)) == nil && r.Detached:
			return exit.Usagef("the logs of the partitions of %s are gone, because another run has followed it\n"+
				"for all that it has printed: agent job logs %[1]s", r.ID)
		case !r.OnCluster && e.conn.LocalRun(string(r.ID)) == nil:
			return sheaf.NotFound.Errorf("the logs of %s are gone: only those of the last local run are kept", r.ID).
				WithHint("`agent run -detach` keeps the output of a run")
		case hasPartition:
			return viaAgent(c, []string{string(r.ID) + "/" + partition})
		}
		return viaAgent(c, []string{string(r.ID)})
	}
	return c
}

// printKeptOutput prints the stdout or the stderr of a detached command.
func printKeptOutput(ctx context.Context, ui *output.UI, r *localrun.Record, options *api.LogOptions) error {
	tail := localrun.Tail{Path: filepath.Join(r.Path, localrun.StdoutFile), To: ui.Stdout}
	if options.Stderr {
		tail.Path = filepath.Join(r.Path, localrun.StderrFile)
	}
	if options.Follow {
		return r.Await(ctx, tail.CopyNew)
	}
	return tail.CopyNew()
}

func jobAttach(ui *output.UI) *cobra.Command {
	return newCommand("attach JOB", "Follow the output of a detached run",
		"Prints what a run of `agent run -detach` has printed, follows it until it ends, and exits with its exit code. "+
			"JOB is its ID, or . for the newest run of this directory. Ctrl-C leaves it running.",
		func(c *cobra.Command, args []string) error {
			r, err := localrun.Find(args[0])
			if r == nil {
				r = localrun.FindSimilar(args[0])
			}
			switch {
			case err != nil:
				return err
			case r == nil:
				return sheaf.NotFound.Errorf("%q is not a run of `agent run -detach`", args[0]).
					WithHint("for a run on a cluster, use `agent job logs -f`")
			case !r.Detached:
				return exit.Usagef("%s was not detached, so its output goes to its own terminal\nagent job status -watch %[1]s", r.ID)
			}
			return silenceInterrupt(c.Context(), attach(c.Context(), ui, r))
		})
}

func attach(ctx context.Context, ui *output.UI, r *localrun.Record) error {
	stdout := localrun.Tail{Path: filepath.Join(r.Path, localrun.StdoutFile), To: ui.Stdout}
	stderr := localrun.Tail{Path: filepath.Join(r.Path, localrun.StderrFile), To: ui.Stderr}
	if err := r.Await(ctx, func() error { return errors.Join(stdout.CopyNew(), stderr.CopyNew()) }); err != nil {
		return err
	}
	if r.Status == localrun.Silent {
		return exit.Errorf(exit.Failure, "%s, started in %s: %s", r.ID, phrase.Escape(r.Dir), localstatus.DescribeSilence(r.Info))
	}
	return localstatus.Outcome(r.Info)
}
