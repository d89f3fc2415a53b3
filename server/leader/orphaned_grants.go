package leader

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// OrphanedGrants returns the commands that keep the nodes of a deleted namespace from serving a later one of that name. They revoke
// the join tokens that name a missing namespace, take it out of pools, and delete the pools that have no other.
func OrphanedGrants(snap *state.Snapshot) (commands []fsm.Body) {
	missing := func(name string) bool { return snap.Namespace(name) == nil }
	for token := range snap.JoinTokens() {
		if slices.ContainsFunc(token.Namespaces, missing) {
			commands = append(commands, &fsm.WriteJoinToken{Id: token.ID, Revoke: true})
		}
	}
	for stored := range snap.Pools() {
		if !slices.ContainsFunc(stored.Namespaces, missing) {
			continue
		}
		pool := stored.Pool
		pool.Namespaces = slices.DeleteFunc(slices.Clone(pool.Namespaces), missing)
		write := &fsm.WritePool{Name: pool.Name, Delete: len(pool.Namespaces) == 0}
		if !write.Delete {
			write.PoolJson, _ = json.Marshal(pool) // it was decoded from JSON
		}
		commands = append(commands, &fsm.SetOperator{Pool: write})
	}
	return commands
}

// grantReaper applies OrphanedGrants for the namespaces that another region or an earlier leader has deleted.
type grantReaper struct{ control.Env }

// Run implements component.
func (r grantReaper) Run(ctx context.Context) error {
	for {
		snap := r.Snapshot()
		changed, delay := snap.WatchNamespaces(), maxTokenCheckInterval
		for _, command := range OrphanedGrants(snap) {
			_, err := r.Propose(ctx, command)
			if err != nil && sheaf.ClassOf(err) != sheaf.NotFound && ctx.Err() == nil {
				r.Logger.Warn("cannot revoke the join tokens and pools of a deleted namespace", "error", err)
				delay = control.RetryDelay
			}
		}
		if err := control.Await(ctx, delay, changed, snap.Abandoned()); err != nil {
			return err
		}
	}
}
