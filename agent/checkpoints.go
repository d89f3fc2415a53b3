package agent

import (
	"context"
	"iter"

	"github.com/sheaf-run/agent/sheaf"
)

// RestoreFunc copies a checkpoint into an empty directory.
type RestoreFunc = func(ctx context.Context, dir string) error

// Checkpoints returns the saved checkpoints of a run, by partition. The agent must be a server whose first client is the only holder.
func (a *Agent) Checkpoints(run sheaf.RunID) iter.Seq2[int, RestoreFunc] {
	return func(yield func(int, RestoreFunc) bool) {
		for c := range a.server.Snapshot().Carryovers(run) {
			restore := func(ctx context.Context, dir string) error {
				return a.clients[0].RestoreCheckpoint(ctx, run, int(c.Partition), c.Checkpoint.Attempt, c.Checkpoint.Digest, dir)
			}
			if c.Checkpoint.Attempt > 0 && !yield(int(c.Partition), restore) {
				return
			}
		}
	}
}

// GotCheckpoints reports whether a transient client may have saved a checkpoint at any time. The agent must be as for Checkpoints.
func (a *Agent) GotCheckpoints() bool { return a.clients[0].GotCheckpoints() }
