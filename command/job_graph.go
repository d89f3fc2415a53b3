package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/plan"
)

func jobGraph(e *env) *cobra.Command {
	var dot bool
	c := apiCommand(e, "graph", "Draw the chain of standing jobs",
		"Draws which standing jobs of a namespace read the results of which others, and where the other inputs come from. An arrow "+
			"(→) marks the inputs whose changes start a run.\n\n"+
			"The output of -dot is for Graphviz: agent job graph -dot | dot -Tsvg > jobs.svg",
		func(ctx context.Context, client *api.Client, _ string) error {
			jobs, err := standingPager(ctx, client, "").all(e.ui)
			if err != nil {
				return err
			}
			if ok, err := e.ui.Encode(jobs); ok {
				return err
			}
			if dot {
				return plan.NewGraph(jobs).WriteDot(e.ui.Stdout)
			}
			return plan.NewGraph(jobs).WriteTree(e.ui.Stdout)
		})
	c.Flags().BoolVar(&dot, "dot", false, "print the graph in the language of Graphviz")
	return c
}
