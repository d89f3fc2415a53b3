package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/top"
	"github.com/sheaf-run/agent/command/term/exit"
)

func showTop(e *env) *cobra.Command {
	var filter string
	c := apiCommand(e, "top", "Watch runs, failures and nodes",
		"Shows the runs, running, stuck and failed ones first, with standing jobs and nodes, and keeps them up to date.\n"+
			"Without a terminal it prints them once.\n\nKeys:\n"+top.KeyHelp,
		func(ctx context.Context, client *api.Client, _ string) error {
			if e.ui.Structured() {
				return exit.Usagef("`agent top` has no output for programs\nuse `agent job list` with -json, -t or -q")
			}
			return top.Run(ctx, e.ui, client, filter)
		})
	c.Flags().StringVar(&filter, "filter", "", "only runs whose ID or name contains this `TEXT`, or that match it as an expression")
	return c
}
