package chain

import (
	"slices"

	"github.com/sheaf-run/agent/server/state"
)

// offer returns the result of a slice of fork that the job n may read, with its origin.
type offer func(n, fork *node, s *state.Slice) state.Lineage

// offerInStep keeps the branches of a fork at the result that one of them has begun with, until their join has read it or nothing moves.
// Otherwise branches that are slower than their fork would never meet.
func (g *graph) offerInStep(n, fork *node, s *state.Slice) state.Lineage {
	begun := g.offerBegun(n, fork, s)
	if begun[fork.name].Run == s.Good.Run {
		return begun
	}
	for _, join := range g.joinsOf(fork) {
		if join.newestOrigin(fork, s)[fork.name].Created < begun[fork.name].Created && g.isMoving(join) {
			return begun
		}
	}
	return s.Good.Lineage(fork.name)
}

// offerBegun is offerInStep as if every join were still waiting.
func (g *graph) offerBegun(n, fork *node, s *state.Slice) state.Lineage {
	newest := s.Good.Lineage(fork.name)
	if !s.IsRepeated || !slices.ContainsFunc(g.joins(n), func(join *node) bool { return slices.Contains(join.forks, fork) }) {
		return newest
	}
	begun := g.begunWith(fork, s)
	r := g.Run(begun[fork.name].Run)
	if !g.hasResult(r) || r.ID == s.Good.Run || g.isUnreachable(r) || differ(fork.above[:len(fork.above)-1], begun, newest) {
		return newest
	}
	return begun
}

// joinsOf returns the jobs at which the branches of a fork meet.
func (g *graph) joinsOf(fork *node) []*node {
	return slices.DeleteFunc(slices.Clone(g.joins(fork)), func(join *node) bool { return !slices.Contains(join.forks, fork) })
}

// begunWith returns an origin with the newest result of a fork's slice that any of its branches has read, or nil.
func (g *graph) begunWith(fork *node, s *state.Slice) state.Lineage {
	begun, isKnown := fork.begun[s.Key]
	if isKnown {
		return begun
	}
	for _, join := range g.joinsOf(fork) {
		for _, branch := range join.above {
			if origin := branch.newestOrigin(fork, s); origin[fork.name].Created > begun[fork.name].Created {
				begun = origin
			}
		}
	}
	if fork.begun == nil {
		fork.begun = map[string]state.Lineage{}
	}
	fork.begun[s.Key] = begun
	return begun
}

// newestOrigin returns an origin with the newest result of a fork's slice that the job has read, or nil.
func (n *node) newestOrigin(fork *node, s *state.Slice) (newest state.Lineage) {
	if n == fork || !slices.Contains(n.above, fork) {
		return nil
	}
	if own := n.table.Find(s.Key); own != nil && own.Last.Origin[fork.name].Run == s.Good.Run {
		return own.Last.Origin
	}
	for _, own := range slices.Backward(n.table.All) {
		ref := own.Last.Origin[fork.name]
		if ref.Key == s.Key && ref.Created > newest[fork.name].Created {
			newest = own.Last.Origin
		}
		if ref.Key == s.Key && ref.Run == s.Good.Run { // none is newer
			break
		}
	}
	return newest
}

// isMoving reports whether a result of a fork is on its way to a join.
func (g *graph) isMoving(join *node) bool {
	carries := func(n *node, s *state.Slice) bool {
		if g.isLive(s.Last.Run) && differ(join.forks, s.Last.Origin, s.Good.Origin) {
			return true
		}
		r := g.row(n, s, g.offerBegun)
		return r.isReady() && differ(join.forks, r.want, s.Last.Origin) && !g.isHalted(n, s.Key) && g.isDue(r)
	}
	if join.moving == nil {
		join.moving = new(slices.ContainsFunc(join.above, func(n *node) bool {
			return n.isFollower() && slices.ContainsFunc(n.allSlices(), func(s *state.Slice) bool { return carries(n, s) })
		}))
	}
	return *join.moving
}
