package report

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/cmdline"
)

// rerunFlag matches the flags that choose which items run again. They exclude each other.
var rerunFlag = regexp.MustCompile(`^--?(resume|only-failed)(=|$)`)

// PrintSummary prints what has failed or did not run, and the command that continues. A success is silent, except on a terminal.
func (t *Tally) PrintSummary(ui *output.UI, interrupted, canResume bool) {
	w, total := ui.Stderr, output.Comma(t.Total())
	if t.Counts.Failed > 0 {
		command := t.work.Command
		fmt.Fprintln(w, ui.Color(w, fmt.Sprintf("%s of %s failed", output.Comma(t.Counts.Failed), total), output.Red))
		t.failures.print(w, func(partition int) string { return command.Render(t.work.Plan, partition) })
		if hint := command.FailureHint(); hint != "" {
			ui.Notef("%s", hint)
		}
	}
	isComplete := !interrupted && t.Unfinished() <= 0
	if !isComplete {
		state := "stopped"
		if interrupted {
			state = "interrupted"
		}
		fmt.Fprintf(w, "%s: %s of %s done\n", state, output.Comma(t.Counts.Succeeded+t.Counts.Reused), total)
	}

	couldNotStart := t.Summary.Error != "" && t.Ended() == 0
	switch {
	case t.conflict != "": // the same command would fail again
		ui.Notef("%s", t.conflict)
	case isComplete && t.Counts.Failed == 0:
		if t.Total() > 0 {
			ui.Progressf("%s of %s done", total, total)
		}
	case !canResume, couldNotStart:
	case isComplete:
		hintRerun(ui, "run only these again", "-only-failed")
	case t.work.FromStdin: // a pasted command has no list on its stdin
		hintRerun(ui, "to continue", "-only-failed")
	default:
		hintRerun(ui, "to continue", "-resume")
	}
}

// hintRerun prints the user's command with a flag added.
func hintRerun(ui *output.UI, purpose, flag string) {
	if line := rerunCommand(ui.Args, flag); len(line) <= maxCommandBytes {
		ui.Hintf("%s: %s", purpose, line)
	} else { // the shell has expanded a glob
		ui.Hintf("%s: repeat the command with %s after `agent run`", purpose, flag)
	}
}

// rerunCommand returns a command line for a shell, with a flag after "run".
func rerunCommand(args []string, flag string) string {
	words, dash, run := []string{"agent"}, slices.Index(args, "--"), slices.Index(args, "run")
	for i, arg := range args {
		if i >= dash || !rerunFlag.MatchString(arg) {
			words = append(words, arg)
		}
		if i == run {
			words = append(words, flag)
		}
	}
	return cmdline.Retype(words)
}
