package command

import (
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/run"
	"github.com/sheaf-run/agent/command/target"
)

const runHelp = `Runs a command once for each item, in parallel, in your directory and with your variables. It needs no cluster.
With -on ssh:HOST,HOST or -on cluster it runs there instead: your project and items travel to the nodes, and new files come back.
With -on slurm it runs in your directory, on nodes that it allocates.
With -via HOST the whole command runs on that host, in a mirror of your directory, and needs no connection.
Items are files (quote a glob), lines on stdin, -rows or -sweep; -sweep also multiplies files and rows.
Without items the command runs once, and agent exits with its code.
Output is printed in the order of the items. Ctrl-C stops the tasks and keeps what has finished.

In the command:
  {}      the item; it is appended if the command has no placeholder
  {.} {/} {//} {/.}  the item without its extension; its name; its directory; its name without the extension
  {NAME}  a column of -rows, or a parameter of -sweep
  {%}     a number from 1 that no other running task has on that machine
  {out}   the item's own path below -o; files appear there only when their task has succeeded
For the text of a placeholder, double its braces: {{}}.
A command of one argument runs in bash. Values are always data, never code.

With a jobspec instead of a command, it runs the jobs of that file, and of those only what changed. -o then writes DIR/JOB/OUTPUT/.`

func agentRun(e *env) *cobra.Command {
	c := newCommand("run [ITEM...] [flags] -- CMD... | run FILE", "Run a command on many files", runHelp, nil)
	c.Args = nil
	c.Annotations = map[string]string{takesPaths: "true"}
	c.Example = "  agent run 'pdfs/**/*.pdf' -- pdftotext {}\n" +
		"  agent run 'photos/**/*.jpg' -o small -- convert {} -resize 50% {out}\n" +
		"  agent run -sweep C=0.1,10 -sweep gamma=0.001,0.01 -o runs -- python train.py {C} {gamma} {out}/\n" +
		"  find . -name '*.wav' | agent run -- ./transcribe {}\n" +
		"  agent run -on ssh:gpu1,gpu2 'scans/*.nii' -o masks -- python segment.py {} {out}"
	c.RunE = run.Bind(c, e.targetEnv(c.Flags()), target.Bind(c.Flags(), target.LocalTraits.Name, targets...))
	showCommonFlags(c, "o resume prune done j n rows sweep group-by pipe image on via with env cores memory retries timeout detach dry-run")
	return c
}
