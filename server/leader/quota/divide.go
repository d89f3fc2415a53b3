// Package quota decides how the runs of a namespace share its limit, and on which nodes guarantees are claimed. It is pure. The state
// machine enforces the limits, and the clients choose the executions to preempt.
package quota

import (
	"container/heap"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// batchDivisor makes a run's allowance grow by a sixteenth at a time, so that a large limit takes few steps.
const batchDivisor = 16

// Demand is the work of a run for [Divide].
type Demand struct {
	Run      sheaf.RunID
	Assigned int           // executions that it has now
	Need     state.Amounts // of one execution
	Weight   int           // positive
	// Executions returns how many the run could have assigned without a limit. It is called at most once.
	Executions func() int
	// Startable returns how many of them run or could start now. Only a [Divider] calls it, and repeatedly.
	Startable func() int
}

// Divide returns how many executions each run may have assigned. Runs get equal dominant shares of the limit for their weight, and what
// one cannot use goes to the others. Earlier runs come first among equals. The present use does not matter, so that the first run gets
// its turn however large its executions are.
func Divide(limit state.Amounts, runs []Demand) []int {
	allowed, used := make([]int, len(runs)), state.Amounts{}
	queue := make(shareHeap, len(runs))
	for i := range queue {
		queue[i] = runShare{index: i, demand: -1}
	}
	for len(queue) > 0 {
		next := &queue[0]
		r := runs[next.index]
		spare, _ := limit.Spare(used, r.Need)
		if spare > 0 && next.demand < 0 {
			next.demand = r.Executions()
		}
		n := min(spare, next.demand-allowed[next.index], 1+allowed[next.index]/batchDivisor)
		if n <= 0 {
			heap.Pop(&queue)
			continue
		}
		allowed[next.index] += n
		used.Add(r.Need, n)
		for resource, amount := range limit {
			share := float64(r.Need[resource]) * float64(allowed[next.index]) / float64(max(amount, 1)) / float64(r.Weight)
			next.share = max(next.share, share)
		}
		heap.Fix(&queue, 0)
	}
	return allowed
}

type runShare struct {
	index, demand int
	share         float64
}

// shareHeap implements heap.Interface, with the smallest share on top.
type shareHeap []runShare

func (h shareHeap) Len() int      { return len(h) }
func (h shareHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h shareHeap) Less(i, j int) bool {
	return h[i].share < h[j].share || h[i].share == h[j].share && h[i].index < h[j].index
}
func (h *shareHeap) Push(x any) { *h = append(*h, x.(runShare)) }
func (h *shareHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
