package command

import (
	"context"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
)

// programVersion returns the version that the linker set. Otherwise it returns the module's, which `go install` records.
func programVersion(linked string, info *debug.BuildInfo) string {
	switch {
	case linked != "":
		return linked
	case info == nil || info.Main.Version == "" || info.Main.Version == "(devel)":
		return "dev"
	default:
		return info.Main.Version
	}
}

func (e *env) showVersion() *cobra.Command {
	return e.apiCommand("version", "Show the versions of this program and of the agent",
		"Prints the version of this program and, if an agent responds, of that agent.",
		func(ctx context.Context, client *api.Client, _ string) error {
			versions := map[string]string{"client": e.version}
			self, selfErr := client.Self(ctx)
			if selfErr == nil {
				versions["agent"] = self.Version
			}
			if ok, err := e.ui.Encode(versions, e.version); ok {
				return err
			}
			e.ui.Println("client", e.version)
			if selfErr == nil {
				e.ui.Println("agent ", self.Version)
			} else {
				e.ui.Hintf("no agent answers at %s", client.Address())
			}
			return nil
		})
}
