package command

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/admin/debugbundle"
	"github.com/sheaf-run/agent/command/term/exit"
)

// maxDebugDuration limits how long a bundle is collected; it is also the longest CPU profile.
const maxDebugDuration = time.Minute

func operatorDebug(e *env) *cobra.Command {
	var file string
	var duration time.Duration
	c := apiCommand(e, "debug", "Collect diagnostics in a file",
		"Writes a bundle with diagnostics of the connected agent: its configuration, members, servers, raft, metrics, health, its log\n"+
			"during the collection, and profiles of heap, goroutines and CPU.\n"+
			"The bundle contains no secrets, tokens or outputs, but names of jobs and nodes. errors.txt lists missing parts.",
		func(ctx context.Context, client *api.Client, _ string) error {
			if duration < time.Second || duration > maxDebugDuration {
				return exit.Usagef("-duration %v: must be 1s to %v", duration, maxDebugDuration)
			}
			file = cmp.Or(file, "sheaf-debug-"+time.Now().UTC().Format("20060102T150405Z")+".tar.gz")
			if err := debugbundle.Write(ctx, client, file, duration); err != nil {
				return err
			}
			return e.ui.Resultf(map[string]string{"file": file}, file, "wrote %s", file)
		})
	c.Flags().StringVar(&file, "o", "", "the `FILE` to write; default: sheaf-debug-TIME.tar.gz")
	c.Flags().DurationVar(&duration, "duration", 5*time.Second, "how long to record the log and the CPU profile")
	return c
}
