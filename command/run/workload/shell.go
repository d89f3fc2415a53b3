package workload

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// UsualUmask is that of the tasks on nodes.
const UsualUmask = 0o022

// oddVariable matches a value of -env whose name is not one of a shell.
var oddVariable = lazy.Regexp(`^(\d|\w*[^\w=])`)

// ShellCommand returns the words that precede the arguments of a script, which becomes the task's command.
func (w *Work) ShellCommand(script string) []string {
	mayHaveFunctions := len(w.Command.Functions()) > 0 || w.Request.InheritsVariables()
	if mayHaveFunctions || slices.ContainsFunc(w.Request.Tasks.EnvArgs, oddVariable.MatchString) {
		return []string{"bash", "-c", script, "bash"} // other shells drop functions and such variables
	}
	return []string{"/bin/sh", "-c", script, "sh"} // -env PATH may not lead to it
}
