package broker

import (
	"cmp"
	"container/heap"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// entry refers to an evaluation in a heap, ordered by due time and then by virtual time. It is stale once the evaluation has another
// version.
type entry struct {
	due         time.Time
	virtualTime float64
	run         sheaf.RunID
	version     uint64
}

// entryHeap is a min-heap.
type entryHeap []entry

func (h *entryHeap) push(e entry) { heap.Push(h, e) }
func (h *entryHeap) pop() entry   { return heap.Pop(h).(entry) }

// Len implements heap.Interface.
func (h entryHeap) Len() int { return len(h) }

// Less implements heap.Interface. Equal entries keep their order of arrival.
func (h entryHeap) Less(i, j int) bool {
	return cmp.Or(h[i].due.Compare(h[j].due), cmp.Compare(h[i].virtualTime, h[j].virtualTime), cmp.Compare(h[i].version, h[j].version)) < 0
}

// Swap implements heap.Interface.
func (h entryHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *entryHeap) Push(e any) { *h = append(*h, e.(entry)) }

// Pop implements heap.Interface.
func (h *entryHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
