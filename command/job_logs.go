package command

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/logs"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
)

func jobLogs(e *env) *cobra.Command {
	p := &logs.Printer{UI: e.ui, Conn: e.conn}
	var reduce bool
	var partitions string
	c := partitionCommand(e, "logs JOB[/PARTITION]", "Print the output of a run's tasks",
		"Prints the stdout (or stderr) of a run's partitions. Each line begins with its partition and node.\n"+
			"With -f, it follows the run until it ends; -json prints one object per line.\n"+
			"JOB may be . for the newest run of this directory. For a run of `agent run -detach`, it prints what that has printed.",
		func(ctx context.Context, client *api.Client, run string, index int) (err error) {
			p.Client, p.Run = client, run
			p.Options.Stderr = p.Options.Stderr || p.FailedOnly
			switch {
			case index >= 0 && (partitions != "" || reduce):
				return exit.Usagef("%s/%d names a partition: remove -partition and -reduce", run, index)
			case index >= 0:
				p.Partitions = p.Partitions.Add(index)
			case reduce:
				return p.PrintReduce(ctx)
			default:
				if p.Partitions, err = parsePartitions(partitions); err != nil {
					return err
				}
			}
			return p.Print(ctx)
		})
	c.Example = "  agent job logs -f last\n  agent job logs last/17 -attempt 1"
	c.PreRun = func(c *cobra.Command, _ []string) {
		if reduce {
			ignored.Reduce.Warn(e.ui, c.Flags())
		}
	}
	f := c.Flags()
	f.BoolVar(&p.Options.Follow, "f", false, "follow the output until the run ends")
	f.BoolVar(&p.FailedOnly, "failed", false, "print the stderr of the failed partitions")
	f.StringVar(&partitions, "partition", "", "only the partitions in `LIST`, for example 3,7-9")
	f.BoolVar(&reduce, "reduce", false, "print the output of the job's reduce")
	f.Uint32Var(&p.Options.Attempt, "attempt", 0, "print the output of attempt `N` instead of the latest")
	f.IntVar(&p.Options.Tail, "tail", 0, "only the last `N` lines of each partition")
	f.BoolVar(&p.Options.Stderr, "stderr", false, "print stderr instead of stdout")
	return withLocalLogs(e, c, &p.Options)
}
