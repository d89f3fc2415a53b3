package share

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxOutageRanges limits the ranges in one report of outages, which then stays below 1 MiB. The home learns of further
// outputs once it has recomputed the first ones.
const maxOutageRanges = 1 << 16

// Outages lists the outputs of the home's runs that are on nodes that are down. The home decides how long to wait for them.
func (l *Ledger) Outages(snap *state.Snapshot) *wire.Outages {
	outages, ranges := &wire.Outages{}, 0
	for r := range snap.Runs() {
		if r.Share == nil || r.Share.Home != l.home {
			continue
		}
		for _, c := range r.NodeCounts() {
			n := snap.NodeByNumber(c.Node)
			if c.Committed == 0 || n == nil || n.Status != sheaf.NodeDown {
				continue
			}
			e := &wire.Executions{Run: string(r.ID)}
			outages.List = append(outages.List, &wire.Outage{Node: n.Name, Outputs: e})
			for i, row := range r.Partitions.RowsOn(sheaf.PartitionSucceeded, c.Node) {
				state.AppendExecution(e, i, wire.AtHome(row.Attempt))
				if ranges+len(e.First) == maxOutageRanges {
					return outages
				}
			}
			ranges += len(e.First)
		}
	}
	return outages
}

// Lost returns the commands that drop outputs that are permanently lost: their node was purged, or reported them missing
// to an earlier version. If there are any, the session must end once they are applied; see [DropLost].
func (l *Ledger) Lost(snap *state.Snapshot) []*fsm.Command {
	var commands []*fsm.Command
	for r := range snap.Runs() {
		if r.Share == nil || r.Share.Home != l.home {
			continue
		}
		e := newExecutions(r)
		for _, c := range r.NodeCounts() {
			if c.Committed == 0 || snap.NodeByNumber(c.Node) != nil {
				continue
			}
			for i, row := range r.Partitions.RowsOn(sheaf.PartitionSucceeded, c.Node) {
				state.AppendExecution(e, i, row.Attempt)
			}
		}
		for _, x := range r.Lost {
			for i := x.First; i <= x.Last; i++ {
				if row := r.Partitions.Row(i); row.State == sheaf.PartitionSucceeded {
					state.AppendExecution(e, i, row.Attempt)
				}
			}
		}
		commands = append(commands, DropLost(r, e)...)
	}
	return commands
}

// DropLost returns the commands that drop lost outputs of a share. lost has the attempts of this region. A share must not recompute them by
// itself, because the home has committed their digests. The home learns of the loss from the Hello of the next session, which no longer
// lists them.
func DropLost(r *state.Run, lost *wire.Executions) []*fsm.Command {
	e := &wire.Executions{Run: lost.Run, Generation: lost.Generation, First: lost.First, Count: lost.Count}
	for _, attempt := range lost.Attempt {
		e.Attempt = append(e.Attempt, wire.AtHome(attempt))
	}
	return changeCommands(r, e, func(c *fsm.ChangeShare, part *wire.Executions) { c.Drop = part })
}
