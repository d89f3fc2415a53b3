package scheduler

import (
	"hash/fnv"
	"math"

	"github.com/sheaf-run/agent/sheaf"
)

// Preference is the node that stores the input of a partition or, without a node, a hash that always leads to the same one.
type Preference struct {
	Node sheaf.NodeID
	Hash uint32
}

// Locality has the preferences of a run's partitions. Schedule keeps its position in them, so only one call may use it at a time.
type Locality struct {
	Preferences []Preference
	Column      []uint32 // of each partition: index in Preferences, plus 1; 0 or missing for none

	queues   map[sheaf.NodeID]*queue // nil before the first plan
	queueOf  []*queue                // by index in Preferences
	isHashed bool                    // no node is known to have any input
}

// queue has the partitions that prefer one node, in ascending order. Some may have been placed.
type queue struct {
	partitions []uint32
	candidate  *candidate // in the present plan; nil if the node is not feasible
}

// bind connects the queues with the candidates of a plan. The first plan decides where the hashes lead.
func (l *Locality) bind(candidates []candidate) {
	if l.queues == nil {
		l.build(candidates)
	}
	for _, q := range l.queues {
		q.candidate = nil
	}
	for i := range candidates {
		if q := l.queues[candidates[i].ID]; q != nil && candidates[i].failureRate() == 0 {
			q.candidate = &candidates[i]
		}
	}
}

func (l *Locality) build(candidates []candidate) {
	seeds := make([]uint64, len(candidates))
	for i := range candidates {
		h := fnv.New64a()
		_, _ = h.Write([]byte(candidates[i].ID)) // never fails
		seeds[i] = h.Sum64()
	}
	l.queues, l.isHashed = map[sheaf.NodeID]*queue{}, true
	for _, p := range l.Preferences {
		if p.Node == "" {
			p.Node = rendezvous(p.Hash, candidates, seeds)
		} else {
			l.isHashed = false
		}
		if l.queues[p.Node] == nil {
			l.queues[p.Node] = &queue{}
		}
		l.queueOf = append(l.queueOf, l.queues[p.Node])
	}
	for partition, value := range l.Column {
		if value > 0 {
			q := l.queueOf[value-1]
			q.partitions = append(q.partitions, uint32(partition))
		}
	}
}

// rendezvous picks the node for a hash, in proportion to the slots. A node that joins or leaves moves only its own share.
func rendezvous(hash uint32, candidates []candidate, seeds []uint64) (node sheaf.NodeID) {
	best := math.Inf(-1)
	for i := range candidates {
		x := (seeds[i] + uint64(hash)) * 0x9e3779b97f4a7c15
		x = (x ^ x>>32) * 0xd6e8feb86659fd93
		uniform := float64(x>>11+1) / (1 << 53)
		if score := math.Log(uniform) / float64(candidates[i].slots); score >= best {
			best, node = score, candidates[i].ID
		}
	}
	return node
}

// preferred returns the candidate that a partition prefers, or nil.
func (l *Locality) preferred(partition int) *candidate {
	if partition >= len(l.Column) || l.Column[partition] == 0 {
		return nil
	}
	return l.queueOf[l.Column[partition]-1].candidate
}
