package scheduler_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// localRequest returns a request for fresh partitions on nodes "1", "2" and so on, which the column names.
func localRequest(nodes int, column ...uint32) scheduler.Request {
	r := scheduler.Request{Job: job(), Ready: upTo(len(column)), Local: &scheduler.LocalRequest{
		Locality: &scheduler.Locality{Column: column}, Pending: len(column), IsFresh: func(int) bool { return true },
	}}
	for i := range nodes {
		r.Nodes = append(r.Nodes, node(fmt.Sprint(i+1)))
		r.Local.Nodes = append(r.Local.Nodes, r.Nodes[i].ID)
	}
	return r
}

// TestLocalityProperties places whole runs, on nodes that work at random speeds.
func TestLocalityProperties(t *testing.T) {
	const slots, budget = 10, 20
	for seed := range uint64(200) {
		random := seeded.Rand(seed, 0)
		nodes, column := 2+random.IntN(5), make([]uint32, 1+random.IntN(1000))
		pending := map[int]bool{} // true if fresh
		for p := range column {
			column[p], pending[p] = uint32(random.IntN(nodes+2)), random.IntN(20) > 0
			if seed%4 == 0 { // most nodes have nothing near the front
				column[p] = uint32(1 + p*nodes/len(column))
			}
		}
		r := localRequest(nodes+1, column...)
		r.Nodes, r.Local.OnlyListed, r.Local.IsFresh = r.Nodes[:nodes], seed%5 == 0, func(p int) bool { return pending[p] }
		for limit := 5 + random.IntN(200); len(pending) > 0; {
			r.Ready, r.Local.Pending = nil, len(pending)
			listed := slices.Sorted(maps.Keys(pending))[:min(limit, len(pending))]
			for _, p := range listed {
				r.Ready = r.Ready.Add(p)
			}
			plan := scheduler.Schedule(r)
			for _, x := range plan.Placements {
				for _, span := range x.Partitions {
					for p := span.First; p <= span.Last; p++ {
						_, isPending := pending[p]
						if !isPending || !r.Ready.Contains(p) && r.Local.OnlyListed {
							t.Fatalf("seed %d: got partition %d (pending: %t), want one of %v", seed, p, isPending, r.Ready)
						}
						delete(pending, p)
					}
				}
			}
			if placed := r.Local.Pending - len(pending); plan.Unplaced < 0 || placed+plan.Unplaced != len(listed) {
				t.Fatalf("seed %d: got %d placed and %d unplaced, want %d in all", seed, placed, plan.Unplaced, len(listed))
			}
			for i, n := range r.Nodes {
				got := n.Assigned + count(plan)[n.ID]
				if got > budget || got < slots && plan.Unplaced > 0 {
					t.Fatalf("seed %d: got %d on node %s while %d wait, want %d to %d", seed, got, n.ID, plan.Unplaced, slots, budget)
				}
				r.Nodes[i].Assigned = random.IntN(got + 1)
			}
		}
	}
}

func TestSmallRunGoesToItsHolders(t *testing.T) {
	got := fmt.Sprint(scheduler.Schedule(localRequest(8, 7, 3, 7, 7)).Placements)
	if want := "[{3 1 1} {7 1 0,2-3}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRetriesPrecedePreferences(t *testing.T) {
	r := localRequest(2, slices.Repeat([]uint32{2, 1}, 50)...)
	r.Job.Retry.OtherNode, r.Retries = true, []scheduler.Retry{{Range: sheaf.Range{First: 99, Last: 99}, Node: "1"}}
	r.Local.IsFresh = func(p int) bool { return p != 99 }
	if got := scheduler.Schedule(r).Placements; len(got) != 2 || !got[1].Partitions.Contains(99) {
		t.Errorf("got %v, want partition 99 on node 2", got)
	}
}

func TestUnreachableNodes(t *testing.T) {
	block := func(n *scheduler.Node) { n.Unreached, n.ProbeError = true, "blocked" }
	open, blocked := node("open"), node("blocked", block)
	probing := node("probing", func(n *scheduler.Node) { n.Unreached = true })
	for _, c := range []struct {
		kind scheduler.Kind
		a, b scheduler.Node
		want string
	}{
		{scheduler.Partitions, blocked, open, "[open]"},
		{scheduler.Partitions, probing, open, "[open]"},
		{scheduler.Partitions, blocked, probing, "[]"},
		{scheduler.Partitions, blocked, node("second", block), "[blocked second]"},
		{scheduler.Partitions, blocked, node("unfit", func(n *scheduler.Node) { n.Drivers = nil }), "[blocked]"},
		{scheduler.Partitions, blocked, node("reconnecting", func(n *scheduler.Node) { n.Joined = false }), "[]"},
		{scheduler.Merge, blocked, open, "[open]"},
		{scheduler.Merge, node("holder", block, func(n *scheduler.Node) { n.Committed = 1 }), open, "[holder]"},
	} {
		plan := scheduler.Schedule(scheduler.Request{Job: job(), Kind: c.kind, Ready: upTo(100), Nodes: []scheduler.Node{c.a, c.b}})
		if got := fmt.Sprint(slices.Sorted(maps.Keys(count(plan)))); got != c.want {
			t.Errorf("kind %d on %s and %s: got %s, want %s", c.kind, c.a.ID, c.b.ID, got, c.want)
		}
	}
}

// TestLaterStageOvertakes: the queues of earlier stages sent a third of the partitions to nodes that were no less busy.
func TestLaterStageOvertakes(t *testing.T) {
	for otherLoad, want := range map[float64]string{1: "[{1 1 0-1}]", 0: "[{2 1 0-1}]"} {
		r := localRequest(2, 1, 1)
		r.Local.Overtakes, r.Nodes[0].Load, r.Nodes[1].Load = true, 2, otherLoad
		if got := fmt.Sprint(scheduler.Schedule(r).Placements); got != want {
			t.Errorf("with a load of %v on the other node: got %s, want %s", otherLoad, got, want)
		}
	}
}
