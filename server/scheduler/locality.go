package scheduler

import (
	"maps"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// Locality has the nodes that a run's partitions prefer. Schedule keeps its position in it, so only one call may use it at a time.
type Locality struct {
	Nodes  []sheaf.NodeID
	Column []uint32 // of each partition: index in Nodes, plus 1; 0 or missing for none
	// Listed replaces Column for a run that learns its preferences late. It is made for one plan, and has only partitions of that.
	Listed map[int]uint32

	queues []queue // by index in Nodes; nil before the first plan
	byNode map[sheaf.NodeID]*queue
}

// queue has the partitions that prefer one node, in ascending order. Some may have been placed.
type queue struct {
	partitions []uint32
	candidate  *candidate // in the present plan; nil if the node is not feasible
}

// bind connects the queues with the candidates of a plan.
func (l *Locality) bind(candidates []candidate) {
	if l.queues == nil {
		l.build()
	}
	for i := range l.queues {
		l.queues[i].candidate = nil
	}
	for i := range candidates {
		if q := l.byNode[candidates[i].ID]; q != nil && candidates[i].failureRate() == 0 {
			q.candidate = &candidates[i]
		}
	}
}

func (l *Locality) build() {
	l.queues, l.byNode = make([]queue, len(l.Nodes)), map[sheaf.NodeID]*queue{}
	for i, node := range l.Nodes {
		l.byNode[node] = &l.queues[i]
	}
	for _, partition := range slices.Sorted(maps.Keys(l.Listed)) {
		q := &l.queues[l.Listed[partition]-1]
		q.partitions = append(q.partitions, uint32(partition))
	}
	for partition, value := range l.Column {
		if value > 0 {
			q := &l.queues[value-1]
			q.partitions = append(q.partitions, uint32(partition))
		}
	}
}

// preferred returns the candidate that a partition prefers, or nil.
func (l *Locality) preferred(partition int) *candidate {
	value := l.Listed[partition]
	if partition < len(l.Column) {
		value = l.Column[partition]
	}
	if value == 0 {
		return nil
	}
	return l.queues[value-1].candidate
}
