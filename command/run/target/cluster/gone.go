package cluster

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/progress"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// goneAfter is how long a cluster may not respond before the user learns of it. An election is shorter.
	goneAfter = 10 * time.Second
	// probeInterval is the time between two probes, and how long each may take.
	probeInterval = 2 * time.Second
)

// warnIfGone warns once if the cluster stops responding, until ctx is done. The readers of a run retry in silence.
func warnIfGone(ctx context.Context, ui *output.UI, client *api.Client) {
	respondedAt := time.Now()
	for wait.Sleep(ctx, probeInterval) == nil {
		probeCtx, cancel := context.WithTimeout(ctx, probeInterval)
		_, err := client.Health(probeCtx)
		isUnreachable := probeCtx.Err() != nil || sheaf.ClassOf(err) == sheaf.Unavailable
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case !isUnreachable:
			respondedAt = time.Now()
		case time.Since(respondedAt) >= goneAfter:
			ui.Warnf("the cluster at %s has not responded for %s\nthe run continues if it is back within %s", client.Address(),
				output.Duration(goneAfter), output.Duration(progress.RetryTimeout))
			return
		}
	}
}
