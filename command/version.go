package command

import (
	"fmt"
	"runtime/debug"

	"github.com/spf13/cobra"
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

// showVersion prints the version of this program alone, in the form of versionCommand.
func (e *env) showVersion() error {
	if ok, err := e.shaped(map[string]string{"client": e.version}, e.version); ok {
		return err
	}
	_, err := fmt.Fprintln(e.out, "client", e.version)
	return err
}

func (e *env) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show the versions of this program and of the agent",
		Long: "Prints the version of this program and, if an agent answers, of that agent.\n\n" + exitHelp, Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			got := map[string]string{"client": e.version}
			client, err := e.client()
			if err != nil {
				return err
			}
			if self, err := client.Self(c.Context()); err == nil {
				got["agent"] = self.Version
			}
			if ok, err := e.shaped(got, e.version); ok {
				return err
			}
			fmt.Fprintln(e.out, "client", got["client"])
			if v, ok := got["agent"]; ok {
				fmt.Fprintln(e.out, "agent ", v)
			} else {
				e.hint("no agent answers at %s", client.Address())
			}
			return nil
		},
	}
}
