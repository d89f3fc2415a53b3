// Package imageconfig combines the config of an image with that of a task, in the same way for all container drivers.
package imageconfig

import (
	"path"
	"slices"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// Task has the arguments that all container drivers accept.
type Task struct {
	Image        string   `json:"image"`
	Entrypoint   []string `json:"entrypoint"`
	Args         []string `json:"args"`
	Cwd          string   `json:"cwd"`
	WritableRoot bool     `json:"writable_root"`
	// Shell says that the task is a script, which expects a writable home, and has no use for the image's working directory.
	Shell bool `json:"shell"`
	// RegistrySecret is read by the client, which sends its value with Prepare.
	RegistrySecret string `json:"registry_secret"`
}

// Argv returns the command line, from the image's entrypoint and command. As with other tools, an entrypoint in the task replaces both,
// and one that is an empty string clears them.
func (t Task) Argv(entrypoint, cmd []string) []string {
	switch {
	case slices.Equal(t.Entrypoint, []string{""}):
		return slices.Clone(t.Args)
	case len(t.Entrypoint) > 0:
		return slices.Concat(t.Entrypoint, t.Args)
	case len(t.Args) > 0:
		return slices.Concat(entrypoint, t.Args)
	}
	return slices.Concat(entrypoint, cmd)
}

// ExplainCollecting adds a likely cause to the failure of a task that ran in its collected output, instead of its image's WORKDIR.
func ExplainCollecting(x *driverpb.Exited, imageDir string) {
	hasFailedByItself := x.GetNotStarted() || x.GetExitCode() > 0
	if !hasFailedByItself || path.Clean("/"+imageDir) == "/" {
		return
	}
	if x.Error != "" {
		x.Error += "; "
	}
	x.Error += "collecting changed the working directory from the image's " + imageDir +
		": write the command with absolute paths, or use a named output"
}
