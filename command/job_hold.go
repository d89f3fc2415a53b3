package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
)

func (e *env) jobHold() *cobra.Command {
	return &cobra.Command{
		Use: "hold JOB", Short: "Pause scheduling for a run",
		Long: "Pauses a run: no more partitions start, including those that wait on nodes. Running partitions continue. `agent job release` resumes the run.\n\n" +
			exitHelp,
		Args: args(1, "one run"),
		RunE: e.withRun(func(ctx context.Context, client *api.Client, run string) error {
			got, err := client.Hold(ctx, run)
			if err != nil {
				return err
			}
			return e.stub(got)
		}),
	}
}

func (e *env) jobRelease() *cobra.Command {
	return &cobra.Command{
		Use: "release JOB", Short: "Resume scheduling for a run", Long: "Resumes a run that `agent job hold` has paused.\n\n" + exitHelp,
		Args: args(1, "one run"),
		RunE: e.withRun(func(ctx context.Context, client *api.Client, run string) error {
			got, err := client.Release(ctx, run)
			if err != nil {
				return err
			}
			return e.stub(got)
		}),
	}
}

func (e *env) jobUpdate() *cobra.Command {
	var priority, parallelism int
	c := &cobra.Command{
		Use: "update JOB", Short: "Change the priority or parallelism of a run",
		Long: "Changes the scheduling of an unfinished run. A higher priority takes effect when slots become free. A lower parallelism ends no running partitions,\n" +
			"but withdraws those that wait on nodes. The submitted job does not change.\n\n" + exitHelp,
		Example: "  agent job update -priority 90 thumbnails\n  agent job update -parallelism 20 last",
		Args:    args(1, "one run"),
	}
	c.Flags().IntVar(&priority, "priority", 0, "priority over other runs, 1 to 100")
	c.Flags().IntVar(&parallelism, "parallelism", 0, "maximum number of concurrent partitions; 0 means no limit")
	c.RunE = func(cmd *cobra.Command, given []string) error {
		var req api.ChangeRequest
		if cmd.Flags().Changed("priority") {
			req.Priority = &priority
		}
		if cmd.Flags().Changed("parallelism") {
			req.Parallelism = &parallelism
		}
		if req == (api.ChangeRequest{}) {
			return usage("no change is given: set -priority or -parallelism")
		}
		return e.withRun(func(ctx context.Context, client *api.Client, run string) error {
			got, err := client.Change(ctx, run, req)
			if err != nil {
				return err
			}
			return e.stub(got)
		})(cmd, given)
	}
	return c
}
