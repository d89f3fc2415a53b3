package command

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

func evalList(e *env) *cobra.Command {
	return list[sheaf.Evaluation]{
		fetch:  (*api.Client).Evaluations,
		header: []string{"RUN", "NAMESPACE", "PRIORITY", "STATUS", "DUE", "FAILURES", "CAUSE"},
		row: func(eval sheaf.Evaluation) []string {
			due := ""
			if eval.Due != nil {
				due = "in " + output.Duration(time.Until(*eval.Due))
			}
			return []string{string(eval.Run), eval.Namespace, fmt.Sprint(eval.Priority), string(eval.Status), due,
				fmt.Sprint(eval.Failures), eval.Cause}
		},
		id:        func(eval sheaf.Evaluation) string { return string(eval.Run) },
		emptyHint: "no evaluations; to see why a run waits: agent job explain JOB",
	}.command(e, "list", "List the leader's pending and failing placements",
		"Lists the leader's evaluations: tasks to check a run and place its partitions. A failed evaluation is retried with "+
			"backoff, and the list shows the cause.\n"+
			"After too many failures, it is suspended until its run changes. Runs with nothing to place have no evaluation.")
}
