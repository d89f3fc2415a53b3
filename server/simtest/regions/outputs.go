package regions

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// replaceNode ends a client permanently, with its outputs. Another one takes its place. An operator may purge it.
func (r *region) replaceNode() {
	if r.leader == nil {
		return
	}
	r.w.out.Replaced++
	i := r.w.rng.IntN(len(r.nodes))
	old := r.nodes[i]
	old.boot++
	old.results, old.gone = nil, true
	clear(old.running)
	r.nodes[i] = &node{region: r, id: sheaf.NodeID(fmt.Sprint(r.name, "-new", r.w.out.Replaced)), running: map[execution]bool{}}
	r.nodes[i].register()
	if r.w.chance(2) {
		r.w.after(r.w.between(500, 2*outputGraceMs), func() {
			if r.leader != nil {
				purge := &fsm.ChangeNode{Node: string(old.id), Change: &fsm.ChangeNode_Purge_{Purge: &fsm.ChangeNode_Purge{Force: true}}}
				r.leader.propose(fsm.NewCommand(purge), nil)
			}
		})
	}
}

// exists reports whether a client still exists.
func (r *region) exists(id sheaf.NodeID) bool {
	return slices.ContainsFunc(r.nodes, func(n *node) bool { return n.id == id })
}

// expireLeases declares the clients lost that no longer exist.
func (l *leader) expireLeases() {
	for n := range l.snap().Nodes() {
		if n.Status == sheaf.NodeReady && !l.exists(n.ID) {
			l.propose(fsm.NewCommand(&fsm.NodeLost{Node: string(n.ID), Session: n.Session}), nil)
		}
	}
}

// corruptOutput has a client report that it no longer has an output of a share.
func (r *region) corruptOutput() {
	l := r.leader
	for x := range r.snap().Runs() {
		if l == nil || x.Share == nil || x.Partitions == nil || r.w.chance(2) {
			continue
		}
		for i, row := range x.Partitions.In(sheaf.PartitionSucceeded) {
			r.w.out.Corrupted++
			lost := &wire.Executions{Run: string(x.ID)}
			state.AppendExecution(lost, i, row.Attempt)
			l.dropLost(x.Share.Home, share.DropLost(x, lost))
			return
		}
	}
}

// dropLost applies commands that drop lost outputs, and then ends the session with their home.
func (l *leader) dropLost(home string, commands []*fsm.Command) {
	for _, c := range commands {
		l.propose(c, func(fsm.Reply) {
			if s := l.homes[home]; s != nil {
				s.end()
			}
		})
	}
}

// heartbeat reports the outputs that the worker cannot reach.
func (s *session) heartbeat() {
	if !s.open {
		return
	}
	s.worker.dropLost(s.home.name, s.book.Lost(s.worker.snap()))
	outages := s.book.Outages(s.worker.snap())
	if s.outages != nil && proto.Equal(outages, s.outages) {
		return
	}
	s.outages = outages
	s.up(func() { s.home.outages[s.worker.name] = outage{outages, s.w.now} })
}

// outage is the latest report of a region, and its time.
type outage struct {
	report *wire.Outages
	since  int64
}

// invalidateLost invalidates the outputs of a run whose nodes have been down for at least graceMs. For a finished run it records the
// loss.
func (l *leader) invalidateLost(r *state.Run, graceMs int64) {
	invalidate := func(e *wire.Executions) {
		if len(e.First) > 0 {
			c := &fsm.InvalidateOutput{Outputs: e, Note: true}
			l.propose(fsm.NewCommand(c), nil)
		}
	}
	for _, region := range slices.Sorted(maps.Keys(l.outages)) {
		o, n := l.outages[region], l.snap().Node(sheaf.RegionNode(region))
		for _, x := range o.report.List {
			if n != nil && x.Outputs.Run == string(r.ID) && l.w.now-o.since >= graceMs {
				invalidate(dispatch.CommittedOn(r, n, x.Outputs))
			}
		}
	}
	for _, c := range r.NodeCounts() {
		if n := l.snap().NodeByNumber(c.Node); n == nil || n.Status == sheaf.NodeDown && l.w.now-n.LostMs >= graceMs {
			e := &wire.Executions{Run: string(r.ID)}
			for i, row := range r.Partitions.RowsOn(sheaf.PartitionSucceeded, c.Node) {
				state.AppendExecution(e, i, row.Attempt)
			}
			invalidate(e)
		}
	}
}

// retry runs the failed partitions of a run again, or those with lost outputs.
func (l *leader) retry(id sheaf.RunID, which fsm.RetryRun_Which) {
	lost := which == fsm.RetryRun_WHICH_LOST
	if r := l.snap().Run(id); r != nil && lost {
		l.invalidateLost(r, 0)
	}
	l.w.after(20, func() { // the losses are logged by now
		before := l.snap().Run(id)
		if !l.alive || before == nil || before.Share != nil {
			return
		}
		l.propose(fsm.NewCommand(&fsm.RetryRun{Run: string(id), Which: which}), func(reply fsm.Reply) {
			if reply.Err != nil {
				return
			}
			l.w.out.Retries++
			for _, name := range sortedNames(l.workers) {
				if dispatch.NeedsResync(before, lost) {
					l.workers[name].end()
				}
			}
		})
	})
}

// readable reports whether the client that stores a committed output still exists.
func (r *region) readable(run *state.Run, i int, row table.Row) bool {
	n := r.snap().NodeByNumber(row.Node)
	if n == nil || n.Remote == "" {
		return n != nil && r.exists(n.ID)
	}
	other := r.w.find(n.Remote)
	if other.dead || other.checkOutput(run, i, row) != "" {
		return false
	}
	share := other.snap().Run(run.ID)
	return other.readable(share, i, share.Partitions.Row(i))
}

// destroy ends a region permanently. Operators remove it from the others, sooner or later.
func (r *region) destroy() {
	if slices.ContainsFunc(r.w.regions, func(x *region) bool { return x.dead }) {
		return
	}
	r.w.out.Destroyed++
	r.crash(0)
	r.dead = true
	for _, other := range r.w.regions {
		if other != r {
			r.w.after(r.w.between(500, 5*graceMs), func() { other.remove(r) })
		}
	}
}

// remove has an operator remove a region, and again after a restore.
func (r *region) remove(lost *region) {
	isHome := slices.ContainsFunc(r.snap().Homes(), func(h state.Home) bool { return h.Region == lost.name })
	if r.leader != nil && (isHome || r.snap().Node(sheaf.RegionNode(lost.name)) != nil) {
		r.leader.propose(fsm.NewCommand(&fsm.RemoveRegion{Region: lost.name}), nil)
	}
	r.w.after(1000, func() { r.remove(lost) })
}
