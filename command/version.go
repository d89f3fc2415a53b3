package command

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
)

// release is the version of this source. The makefile reads this line, and python/pyproject.toml has the same number.
const release = "0.10.0"

// commitDigits is how much of a commit a version shows.
const commitDigits = 8

// programVersion returns the release with its commit, as in 1.2.3+0123abcd. That is the one that the linker has set, or that Go has
// recorded.
func programVersion(commit string, info *debug.BuildInfo) string {
	if commit == "" && info != nil {
		if i := slices.IndexFunc(info.Settings, func(s debug.BuildSetting) bool { return s.Key == "vcs.revision" }); i >= 0 {
			commit = fmt.Sprintf("%.*s", commitDigits, info.Settings[i].Value)
		}
	}
	return strings.TrimSuffix(release+"+"+commit, "+")
}

func showVersion(e *env) *cobra.Command {
	return apiCommand(e, "version", "Show the versions of this program and of the agent",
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
