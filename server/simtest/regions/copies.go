package regions

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Condition implements [copier.Cluster].
func (l *leader) Condition(n *state.Node) (bool, string) { return l.exists(n.ID), "" }

// HeardMs implements [copier.Cluster].
func (l *leader) HeardMs(sheaf.NodeID) int64 { return l.w.now }

// NeededRuns implements [copier.Cluster].
func (l *leader) NeededRuns(*state.Snapshot) func(*state.Run) bool {
	return func(*state.Run) bool { return false }
}

// copy carries out a plan of the real copier. Disks are not modelled: a copy succeeds if both clients still exist.
func (l *leader) copy() {
	w := l.w
	l.copier.NodesChanged()
	for r := range l.snap().LiveRuns() {
		l.copier.RunChanged(r.ID)
	}
	plan := l.copier.Plan(l.snap(), w.now)
	for _, o := range plan.Orders {
		w.after(w.between(1, 200), func() {
			reply := &wire.Fetched{Id: o.Fetch.Id, Kept: o.Fetch.Outputs, Result: true}
			if !l.exists(o.From.ID) || !l.exists(o.To.ID) {
				reply = &wire.Fetched{Id: o.Fetch.Id, Error: "no connection"}
			}
			l.copier.Fetched(l.snap(), o.To.ID, reply, w.now)
		})
	}
	for _, s := range plan.Steps {
		l.propose(fsm.NewCommand(s.Command), func(r fsm.Reply) { l.copier.Finished(l.snap(), s, r.Err == nil, w.now) })
	}
}

// checkCopied checks that a share reports only successes with two holders, unless it need not wait for them.
func (l *leader) checkCopied(x *wire.Results) {
	snap := l.snap()
	r := snap.Run(sheaf.RunID(x.Run))
	if !snap.KeepsTwo(r) || r.Status.Terminal() || r.OneCopy != "" || !snap.HasTwo((*state.Node).CanHold) {
		return
	}
	for _, p := range x.Partition {
		if row := r.Partitions.Row(int(p)); row.State == sheaf.PartitionSucceeded && (row.Copy == 0 || row.Copy == row.Node) {
			l.w.fail("region %s reports partition %d of run %s with one copy and no waiver", l.name, p, r.ID)
		}
	}
}
