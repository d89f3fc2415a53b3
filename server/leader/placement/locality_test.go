package placement

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// BenchmarkLocality plans a million partitions on 100 nodes of 16 slots. Before each plan, some nodes have ended their work.
// ns/partition covers only listing and scheduling.
func BenchmarkLocality(b *testing.B) {
	for _, idle := range []int{100, 10} {
		for _, kind := range []string{"none", "stored"} {
			b.Run(fmt.Sprintf("idle=%d/%s", idle, kind), func(b *testing.B) {
				var elapsed time.Duration
				for b.Loop() {
					elapsed += planRun(1e6, idle, kind)
				}
				b.ReportMetric(float64(elapsed)/1e6/float64(b.N), "ns/partition")
			})
		}
	}
}

func planRun(pending, idle int, kind string) (elapsed time.Duration) {
	r := &state.Run{Partitions: table.New(pending), Job: &sheaf.Job{Task: sheaf.Task{Driver: "wasm", Resources: sheaf.Resources{CPU: 100}}}}
	nodes, l, random := make([]scheduler.Node, 100), &scheduler.Locality{}, rand.New(rand.NewPCG(1, 0))
	byID := map[sheaf.NodeID]*scheduler.Node{}
	for i := range nodes {
		id := sheaf.NodeID(fmt.Sprintf("%03d", i))
		nodes[i] = scheduler.Node{Joined: true, Node: &sheaf.Node{ID: id, Status: sheaf.NodeReady, Eligible: true,
			Resources: sheaf.Resources{CPU: 1600}, Drivers: []sheaf.NodeDriver{{Name: "wasm", Healthy: true}}}}
		byID[id], l.Nodes = &nodes[i], append(l.Nodes, id)
	}
	for range pending {
		l.Column = append(l.Column, uint32(1+random.IntN(len(l.Nodes))))
	}
	if kind == "none" {
		l = nil
	}
	for round := 0; pending > 0; round++ {
		for i := range idle {
			nodes[(round*idle+i)%len(nodes)].Assigned = 0
		}
		req, start := scheduler.Request{Job: r.Job, Nodes: nodes}, time.Now()
		listReady(nil, r, &req, l, pending, sheaf.MaxPartitions, 0)
		plan := scheduler.Schedule(req)
		elapsed += time.Since(start)
		edit := r.Partitions.Edit()
		for _, x := range plan.Placements {
			byID[x.Node].Assigned += x.Partitions.Len()
			pending -= x.Partitions.Len()
			for _, span := range x.Partitions {
				for p := span.First; p <= span.Last; p++ {
					edit.Set(p, table.Row{State: sheaf.PartitionAssigned, Fence: 1, Node: 1})
				}
			}
		}
		r.Partitions = edit.Table()
	}
	return elapsed
}
