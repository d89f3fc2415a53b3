package dispatch

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// maxRanges is the maximum number of ranges in one Release. With three varints each, they fit a command of 64 KiB
// together with the names of the runs.
const maxRanges = 2048

// buildReleases builds the commands that end executions of a node. If the session is reconciled, the last command reports that.
func buildReleases(node sheaf.NodeID, session uint64, free, lost []*wire.Executions, reconciled bool) []*fsm.Release {
	newRelease := func() *fsm.Release { return &fsm.Release{Node: string(node), Session: session} }
	all := []*fsm.Release{newRelease()}
	capacity := maxRanges
	add := func(e *wire.Executions, put func(*fsm.Release, *wire.Executions)) {
		for len(e.First) > 0 {
			if capacity == 0 {
				all, capacity = append(all, newRelease()), maxRanges
			}
			n := min(capacity, len(e.First))
			put(all[len(all)-1], sliceRanges(e, 0, n))
			capacity -= n
			e = sliceRanges(e, n, len(e.First))
		}
	}
	for _, e := range free {
		add(e, func(r *fsm.Release, e *wire.Executions) { r.Free = append(r.Free, e) })
	}
	for _, e := range lost {
		add(e, func(r *fsm.Release, e *wire.Executions) { r.Lost = append(r.Lost, e) })
	}
	if !reconciled && capacity == maxRanges {
		return nil
	}
	all[len(all)-1].Reconciled = reconciled
	return all
}

// Free builds the commands that end executions of a node without counting them as losses.
func Free(node sheaf.NodeID, session uint64, free []*wire.Executions) []*fsm.Release {
	return buildReleases(node, session, free, nil, false)
}

// emptyLike returns an empty list with the run and kind of e.
func emptyLike(e *wire.Executions) *wire.Executions {
	return &wire.Executions{Run: e.Run, Generation: e.Generation, Kind: e.Kind}
}

// sliceRanges returns the ranges lo to hi of e. It shares their columns.
func sliceRanges(e *wire.Executions, lo, hi int) *wire.Executions {
	p := emptyLike(e)
	p.First, p.Count, p.Attempt = e.First[lo:hi:hi], e.Count[lo:hi:hi], e.Attempt[lo:hi:hi]
	return p
}

// count returns the number of executions in e.
func count(e *wire.Executions) int {
	n := 0
	for _, c := range e.Count {
		n += int(c)
	}
	return n
}

// each calls f for every execution in e. The columns come from the network: if their lengths differ, it stops at the
// end of the shortest.
func each(e *wire.Executions, f func(item)) {
	for i := range min(len(e.First), len(e.Count), len(e.Attempt)) {
		for p := range min(e.Count[i], sheaf.MaxPartitions) {
			f(item{e.Kind, e.First[i] + p, e.Attempt[i]})
		}
	}
}

// splitAt splits e after n executions; rest is nil if there are no more.
func splitAt(e *wire.Executions, n int) (head, rest *wire.Executions) {
	for i, c := range e.Count {
		if n >= int(c) {
			n -= int(c)
			continue
		}
		head = sliceRanges(e, 0, i)
		rest = sliceRanges(e, i, len(e.First))
		if n > 0 {
			head.First = append(head.First, e.First[i])
			head.Count = append(head.Count, uint32(n))
			head.Attempt = append(head.Attempt, e.Attempt[i])
			rest.First = append([]uint32(nil), rest.First...)
			rest.Count = append([]uint32(nil), rest.Count...)
			rest.First[0] += uint32(n)
			rest.Count[0] -= uint32(n)
		}
		return head, rest
	}
	return e, nil
}
