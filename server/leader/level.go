package leader

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// levelRaiser raises the level of the log as soon as all servers and clients support a higher one. Wake it when nodes change.
type levelRaiser struct {
	control.Loop
	servers func(context.Context) (uint32, <-chan struct{}) // see [Config.SupportedLevel]
}

// Run implements component.
func (l *levelRaiser) Run(ctx context.Context) error {
	for l.Snapshot().Level() < level.Newest {
		supported, changed := l.supported(ctx)
		var retry time.Duration
		if supported > l.Snapshot().Level() {
			if err := raiseLevel(ctx, l.Env, supported); err != nil && ctx.Err() == nil {
				l.Logger.Warn("cannot raise the level of the log", "error", err)
				retry = control.RetryDelay
			}
		}
		if err := control.Await(ctx, retry, changed, l.Woken()); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

// supported returns the highest level that all servers and clients support. The channel, which may be nil, is closed when the servers'
// part may have changed.
func (l *levelRaiser) supported(ctx context.Context) (uint32, <-chan struct{}) {
	snap, clients := l.Snapshot(), uint32(level.Newest)
	for _, n := range ClientsBelow(snap, level.Newest) {
		clients = min(clients, uint32(level.ForNode(n.Attributes)))
	}
	if clients <= snap.Level() { // the servers need not be queried
		return clients, nil
	}
	servers, changed := l.servers(ctx)
	return min(servers, clients), changed
}

// ClientsBelow returns the clients that keep the log from a level, by name. Those that are down or transient do not: they may never come
// back, and at any level they still run the jobs that state no newer feature.
func ClientsBelow(snap *state.Snapshot, required int) (clients []*state.Node) {
	for n := range snap.Nodes() {
		if n.IsLasting() && n.Status == sheaf.NodeReady && level.ForNode(n.Attributes) < required {
			clients = append(clients, n)
		}
	}
	slices.SortFunc(clients, func(a, b *state.Node) int { return cmp.Compare(a.Name, b.Name) })
	return clients
}

// raiseLevelTo raises the level if all agents support the required one, and reports whether it did. In a new cluster, the first
// submission can arrive before the levelRaiser has run.
func (t *Term) raiseLevelTo(ctx context.Context, required uint32) bool {
	supported, _ := t.raiser.supported(ctx)
	return supported >= required && raiseLevel(ctx, t.Env, supported) == nil
}

func raiseLevel(ctx context.Context, env control.Env, to uint32) error {
	from := env.Snapshot().Level()
	if _, err := env.Propose(ctx, &fsm.RaiseLevel{Level: to}); err != nil {
		return fmt.Errorf("raise the log to level %d: %w", to, err)
	}
	env.Logger.Info("raised the level of the log: servers of older versions can no longer join", "from", from, "to", to)
	return nil
}
