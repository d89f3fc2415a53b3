package shard

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// outlierFactor is how many times the mean size a shard must have to be reported as large. A smaller one delays the end
// of a run by less than the duration of a few partitions.
const outlierFactor = 4

// Largest finds the shards of a run that are far larger than the others. It keeps at most sheaf.MaxLargest of them.
type Largest struct {
	heap  sizeHeap
	bytes float64 // of all shards
	n     int
}

// shardSize is the size of a shard.
type shardSize struct {
	partition int
	bytes     int64
}

// sizeHeap is a heap with the smallest shard on top; among equals, the last one.
type sizeHeap []shardSize

func (w sizeHeap) Len() int { return len(w) }
func (w sizeHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(w[i].bytes, w[j].bytes), cmp.Compare(w[j].partition, w[i].partition)) < 0
}
func (w sizeHeap) Swap(i, j int) { w[i], w[j] = w[j], w[i] }
func (w *sizeHeap) Push(x any)   { *w = append(*w, x.(shardSize)) }
func (w *sizeHeap) Pop() any     { panic("shard: a heap that is only replaced from") }

// Add adds the next shard and its size.
func (l *Largest) Add(partition int, bytes int64) {
	l.n++
	l.bytes += float64(bytes)
	switch {
	case len(l.heap) < sheaf.MaxLargest:
		heap.Push(&l.heap, shardSize{partition, bytes})
	case bytes > l.heap[0].bytes:
		l.heap[0] = shardSize{partition, bytes}
		heap.Fix(&l.heap, 0)
	}
}

// Partitions returns the shards that are far larger than the mean, ascending.
func (l *Largest) Partitions() []uint32 {
	var list []uint32
	for _, w := range l.heap {
		if float64(w.bytes)*float64(l.n) > outlierFactor*l.bytes {
			list = append(list, uint32(w.partition))
		}
	}
	slices.Sort(list)
	return list
}
