package nodehealth_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/leader/nodehealth"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	simNodes = 10
	simSlots = 4
	simTick  = 50 * time.Millisecond
	simBad   = 3
)

// simulation simulates a cluster in which one node quickly fails everything that it gets, until it is repaired. It uses
// the agent's own scheduler.
type simulation struct {
	ledger     *nodehealth.Ledger // nil remembers nothing beyond each run
	kind       sheaf.FailureKind
	partitions int
	repairedAt int // first run in which the bad node is as good as any

	now       time.Time
	failures  []int // by run
	bad       []int // partitions that the bad node completed, by run
	durations []time.Duration
}

type attempt struct {
	partition, node int
	ends            time.Time
}

// play lets the cluster work through runs, one after the other.
func (h *simulation) play(t *testing.T, runs int) {
	h.now = t0
	h.failures, h.bad, h.durations = make([]int, runs), make([]int, runs), make([]time.Duration, runs)
	job := &sheaf.Job{Type: sheaf.JobBatch, Task: sheaf.Task{Driver: "mock"}, Retry: sheaf.Retry{OtherNode: true}}
	for run := range runs {
		start := h.now
		id := sheaf.RunID(fmt.Sprint("run", run))
		list := make([]scheduler.Node, simNodes)
		for i := range list {
			list[i] = scheduler.Node{Joined: true, Slots: simSlots,
				Node: &sheaf.Node{ID: sheaf.NodeID(fmt.Sprint("n", i)), Session: 1, Status: sheaf.NodeReady, Eligible: true,
					Drivers: []sheaf.NodeDriver{{Name: "mock", Healthy: true}}}}
		}
		ready := sheaf.Ranges{{First: 0, Last: h.partitions - 1}}
		failedOn := map[int]sheaf.NodeID{}
		var queues [simNodes][]attempt // the first simSlots of each run
		for done := 0; done < h.partitions; h.now = h.now.Add(simTick) {
			if h.now.Sub(start) > time.Hour {
				t.Fatalf("run %d does not end: %d of %d are done", run, done, h.partitions)
			}
			var retry []int
			for i := range queues {
				queues[i] = slices.DeleteFunc(queues[i], func(a attempt) bool {
					if a.ends.IsZero() || a.ends.After(h.now) {
						return false
					}
					list[i].Assigned--
					if i == simBad && run < h.repairedAt {
						list[i].Failed++
						h.failures[run]++
						failedOn[a.partition] = list[i].ID
						retry = append(retry, a.partition)
						if h.ledger != nil {
							h.ledger.Failed(id, uint32(a.partition), list[i].ID, h.kind, h.now)
						}
						return true
					}
					done++
					list[i].Succeeded++
					if i == simBad {
						h.bad[run]++
					}
					if h.ledger != nil {
						h.ledger.Succeeded(id, list[i].ID, 1, h.now)
						h.ledger.PartitionSucceeded(id, uint32(a.partition), list[i].ID, h.now)
					}
					return true
				})
			}
			slices.Sort(retry)
			for _, p := range retry {
				ready = ready.Union(sheaf.Ranges{{First: p, Last: p}})
			}
			if h.ledger != nil {
				avoided := h.ledger.Avoided(h.now)
				for i := range list {
					r := avoided[list[i].ID]
					list[i].FailureRate, list[i].AvoidReason, list[i].Cooldown = r.FailureRate, r.Reason, max(r.Until.Sub(h.now), 0)
				}
			}
			var retries []scheduler.Retry
			for _, x := range ready {
				for p := x.First; p <= x.Last; p++ {
					if n := failedOn[p]; n != "" {
						retries = append(retries, scheduler.Retry{Range: sheaf.Range{First: p, Last: p}, Node: n})
					}
				}
			}
			plan := scheduler.Schedule(scheduler.Request{Job: job, Ready: ready, Retries: retries, Nodes: list})
			for _, x := range plan.Placements {
				index := slices.IndexFunc(list, func(n scheduler.Node) bool { return n.ID == x.Node })
				for _, r := range x.Partitions {
					for p := r.First; p <= r.Last; p++ {
						queues[index] = append(queues[index], attempt{partition: p, node: index})
						list[index].Assigned++
						ready = without(ready, p)
					}
				}
			}
			for i := range queues {
				for k := range min(simSlots, len(queues[i])) {
					if a := &queues[i][k]; a.ends.IsZero() {
						a.ends = h.now.Add(time.Second)
						if i == simBad && run < h.repairedAt {
							a.ends = h.now.Add(simTick)
						}
					}
				}
			}
		}
		h.durations[run] = h.now.Sub(start)
		if h.ledger != nil {
			h.ledger.Forget(id)
		}
		h.now = h.now.Add(30 * time.Second)
	}
}

func without(ranges sheaf.Ranges, p int) (rest sheaf.Ranges) {
	for _, r := range ranges {
		if !(r.First <= p && p <= r.Last) {
			rest = append(rest, r)
			continue
		}
		if r.First < p {
			rest = append(rest, sheaf.Range{First: r.First, Last: p - 1})
		}
		if p < r.Last {
			rest = append(rest, sheaf.Range{First: p + 1, Last: r.Last})
		}
	}
	return rest
}

func sum[T int | time.Duration](list []T) (n T) {
	for _, x := range list {
		n += x
	}
	return n
}

// TestLedgerReducesFailures: one of ten nodes fails everything that it gets, through its own fault or, as it
// seems, the task's. The memory of other runs keeps new runs away from it, and no run takes longer. After its repair
// the node gets its share again.
func TestLedgerReducesFailures(t *testing.T) {
	for _, c := range []struct {
		kind       sheaf.FailureKind
		partitions int
	}{{sheaf.FailStage, 20}, {sheaf.FailStage, 400}, {sheaf.FailExit, 20}, {sheaf.FailExit, 400}} {
		t.Run(fmt.Sprint(c.kind, c.partitions), func(t *testing.T) {
			const bad, runs = 20, 60
			without := simulation{kind: c.kind, partitions: c.partitions, repairedAt: bad}
			without.play(t, bad)
			with := simulation{kind: c.kind, partitions: c.partitions, repairedAt: bad, ledger: nodehealth.New()}
			with.play(t, runs)
			before, after := sum(without.failures), sum(with.failures[:bad])
			slow, fast := sum(with.durations[:bad]), sum(without.durations)
			t.Logf("%d executions failed with a ledger and %d without; the runs took %v and %v; repaired, the node did %v of each run",
				after, before, slow, fast, with.bad[bad:])
			if after*3 > before || slow > fast+fast/10 {
				t.Errorf("got %d failures with a ledger and %d without, in %v and %v; want a third in about the same time",
					after, before, slow, fast)
			}
			if share := sum(with.bad[runs-5:]); share*simNodes < 5*c.partitions/2 {
				t.Errorf("last five runs: got %d of %d partitions on the repaired node, want half of a fair share", share, 5*c.partitions)
			}
		})
	}
}
