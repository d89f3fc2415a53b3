package chain

import (
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func (g *graph) hasResult(r *state.Run) bool {
	return r != nil && r.Share == nil && r.CompleteAt(g.Level())
}

func (g *graph) isLive(id sheaf.RunID) bool {
	r := g.Run(id)
	return r != nil && !r.Status.Terminal()
}

// isUnreachable reports whether a part of a result cannot be read now.
func (g *graph) isUnreachable(r *state.Run) bool {
	return g.hasResult(r) && (g.ManifestLoss(r) != nil || g.CountUnreachable(r) > 0)
}

// isLost reports whether a part of a result is gone, and not only on a node that may be about to return.
func (g *graph) isLost(r *state.Run) bool { return g.isUnreachable(r) && g.graceLeft(r) == 0 }

// isGone reports whether a run is deleted, or its result has expired or is lost.
func (g *graph) isGone(id sheaf.RunID) bool {
	r := g.Run(id)
	return r == nil || r.Result.Expired || g.isLost(r)
}

// graceLeft returns how much longer the nodes that are down with parts of a result are expected back.
func (g *graph) graceLeft(r *state.Run) (left time.Duration) {
	for n := range g.Nodes() {
		stores := func(id sheaf.RunID) bool { return g.Run(id) != nil && g.Run(id).OutputsOn(n.Number) > 0 }
		if n.Status == sheaf.NodeDown && (stores(r.ID) || slices.ContainsFunc(r.Reuse.Producers, stores)) {
			left = max(left, g.env.Grace-time.Duration(g.env.NowMs-n.LostMs)*time.Millisecond)
		}
	}
	return left
}

// read is a result that an input needs.
type read struct {
	state.RunRef // empty if its job has none
	node         *node
	output       string
}

// reads returns the results of an origin, and the newest ones of the inputs outside on_change.
func (g *graph) reads(n *node, origin state.Lineage) (list []read) {
	for _, in := range g.inputs(n) {
		r := read{origin[in.Job], g.node(in.Job), in.Output}
		if !in.Followed {
			newest := r.node.newestResult("", nil)
			if slices.Contains(n.spec().After, in.Job) || n.spec().InheritsFrom(in.Name) && newest != nil {
				continue // it is chosen as for any other run
			}
			r.RunRef = state.RunRef{}
			if newest != nil {
				r.RunRef = newest.Good.RunRef
			}
		}
		list = append(list, r)
	}
	return list
}

func hasOutput(r *state.Run, name string) bool {
	return slices.ContainsFunc(r.Job.Results(), func(o sheaf.Output) bool { return o.Name == name })
}
