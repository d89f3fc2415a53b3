// Agent is Sheaf's only binary: server, client, command line and task drivers.
package main

import (
	"os"

	"github.com/sheaf-run/agent/command"
	"github.com/sheaf-run/agent/drivers/builtin"
	"github.com/sheaf-run/agent/internal/startheap"
	"github.com/sheaf-run/agent/jobspec"
)

// commit is set by the linker in `make build`.
var commit string

func main() {
	if jobspec.IsChild(os.Args) {
		os.Exit(jobspec.ChildMain(os.Args, os.Stdin, os.Stdout))
	}
	if len(os.Args) > 1 && os.Args[1] == "plugin" { // many of these stay, and should stay small
		startheap.End()
	}
	if handled, code := builtin.PluginMain(os.Args[1:]); handled {
		os.Exit(code)
	}
	os.Exit(command.Main(commit, os.Args))
}
