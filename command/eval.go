package command

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) evalList() *cobra.Command {
	var p pageFlags
	c := &cobra.Command{
		Use: "list", Short: "List the leader's pending and failing placements",
		Long: "Lists the leader's evaluations: tasks to check a run and place its partitions. A failed evaluation is retried after a pause, and the list shows the cause.\n" +
			"After too many failures, it is suspended until its run changes. Runs with nothing to place have no evaluation.\n\n" + exitHelp,
		Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			return list[sheaf.Evaluation]{
				page: &p, heading: []string{"RUN", "NAMESPACE", "PRIORITY", "STATUS", "DUE", "FAILURES", "CAUSE"},
				empty: "no evaluations; to see why a run waits: agent job explain JOB",
				read: func(ctx context.Context, client *api.Client) ([]sheaf.Evaluation, error) {
					return pages(e, p, nil, func(r api.Read) ([]sheaf.Evaluation, api.Meta, error) { return client.Evaluations(ctx, r) })
				},
				id: func(x sheaf.Evaluation) string { return string(x.Run) },
				row: func(x sheaf.Evaluation) []string {
					due := ""
					if x.Due != nil {
						due = "in " + max(0, roundDuration(time.Until(*x.Due))).String()
					}
					return []string{string(x.Run), x.Namespace, fmt.Sprint(x.Priority), string(x.Status), due, fmt.Sprint(x.Failures),
						x.Cause}
				},
			}.run(c.Context(), e)
		},
	}
	p.bind(c)
	return c
}
