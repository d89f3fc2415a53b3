package run

import (
	"regexp"
	"slices"

	"github.com/sheaf-run/agent/command/run/cmdline"
)

// rerunFlag matches the flags that choose which items run again. They exclude each other.
var rerunFlag = regexp.MustCompile(`^--?(resume|only-failed)(=|$)`)

// hintRerun prints the user's command with a flag added.
func (r *Runner) hintRerun(purpose, flag string) {
	if r.journal == nil {
		return
	}
	if line := rerunCommand(r.UI.Args, flag); len(line) <= maxCommandBytes {
		r.UI.Hintf("%s: %s", purpose, line)
	} else { // the shell has expanded a glob
		r.UI.Hintf("%s: repeat the command with %s after `agent run`", purpose, flag)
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
