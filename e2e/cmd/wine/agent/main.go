// Agent is Sheaf's command line for Wine, see old_disks_windows.go.
package main

import (
	"os"

	"github.com/sheaf-run/agent/command"
	"github.com/sheaf-run/agent/jobspec"
)

func main() {
	if jobspec.IsChild(os.Args) {
		os.Exit(jobspec.ChildMain(os.Args, os.Stdin, os.Stdout))
	}
	os.Exit(command.Main("wine", os.Args))
}
