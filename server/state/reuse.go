package state

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits on the outputs that one run reuses from others.
const (
	// MaxProducers is how many runs one run may reuse outputs from: three years of a daily run that adds a file. Outputs of further runs
	// are produced again.
	MaxProducers = 1024
	// MaxReusedRanges is how many ranges of partitions a run may reuse. A row with that many takes some MiB in a snapshot.
	MaxReusedRanges = 1 << 17
)

// Reuse describes the outputs that a run has reused from earlier runs of its job.
type Reuse struct {
	// Pending is set while the run has not been compared with earlier ones yet. Nothing of it is placed until then.
	Pending bool `json:"waits,omitempty"`
	// Producers lists the runs that produced the outputs. They exist as long as this run does, and did not reuse those outputs themselves.
	// All are "" once the run has released them: see [Snapshot.Releasable].
	Producers []sheaf.RunID `json:"makers,omitempty"`
	// Ranges lists the reused partitions, ascending by First and without overlaps. It does not change when an output is lost and produced
	// here: the state of the partition decides.
	Ranges []ReusedRange `json:"taken,omitempty"`
}

// ReusedRange is a range of partitions that another run produced in the same order.
type ReusedRange struct {
	First         uint32 `json:"f"`
	Count         uint32 `json:"n"`
	Producer      uint32 `json:"m"` // index in Producers
	ProducerFirst uint32 `json:"a"` // the producer's partition that corresponds to First
}

// Origin identifies the producer of a committed output: the run itself, or the run that it was reused from.
type Origin struct {
	Run       *Run
	Partition int
	Row       table.Row // of that run's partition
}

// ReusedRangeAt returns the range that holds partition i.
func (r *Run) ReusedRangeAt(i int) (ReusedRange, bool) {
	index, ok := r.reusedRangeIndex(i)
	if !ok {
		return ReusedRange{}, false
	}
	return r.Reuse.Ranges[index], true
}

func (r *Run) reusedRangeIndex(i int) (index int, ok bool) {
	return slices.BinarySearchFunc(r.Reuse.Ranges, i, func(t ReusedRange, p int) int {
		switch {
		case t.contains(p):
			return 0
		case int(t.First) > p:
			return 1
		}
		return -1
	})
}

func (t *ReusedRange) contains(i int) bool { return int(t.First) <= i && i < int(t.First)+int(t.Count) }

// AddRanges adds ranges of reused partitions, and joins adjacent ones. None of the partitions may have been reused before.
func (r *Reuse) AddRanges(more []ReusedRange) {
	all := append(slices.Clone(r.Ranges), more...)
	slices.SortFunc(all, func(a, b ReusedRange) int { return cmp.Compare(a.First, b.First) })
	kept := all[:0]
	for _, t := range all {
		if n := len(kept) - 1; n >= 0 && kept[n].Producer == t.Producer && kept[n].First+kept[n].Count == t.First &&
			kept[n].ProducerFirst+kept[n].Count == t.ProducerFirst {
			kept[n].Count += t.Count
			continue
		}
		kept = append(kept, t)
	}
	r.Ranges = kept
}

// ProducerIndex returns the index of a run in Producers, and adds the run if necessary. It returns false if the list is full.
func (r *Reuse) ProducerIndex(id sheaf.RunID) (uint32, bool) {
	if i := slices.Index(r.Producers, id); i >= 0 {
		return uint32(i), true
	}
	if len(r.Producers) >= MaxProducers {
		return 0, false
	}
	r.Producers = append(slices.Clone(r.Producers), id)
	return uint32(len(r.Producers) - 1), true
}

// Origins looks up the producers of outputs. It is fast if the partitions of a run are looked up in order, even for a million of them. It
// is valid only until runs or nodes change, and only for one goroutine.
type Origins struct {
	run  func(sheaf.RunID) *Run
	node func(uint32) *Node

	lastRun       *Run // the run of the last call
	rangeIndex    int  // index in its Ranges
	producerIndex uint32
	producer      *Run            // the run Producers[producerIndex]; nil if not looked up yet
	up            map[uint32]bool // nodes that are up, by number
}

// Origins returns the origins as of the snapshot.
func (s *Snapshot) Origins() *Origins { return &Origins{run: s.Run, node: s.NodeByNumber} }

// Origins returns the origins as of before this entry. It must not be used for rows that the entry changes.
func (t *Txn) Origins() *Origins { return &Origins{run: t.Peek, node: t.NodeByNumber} }

// Lookup returns the origin of the committed output of partition i. It returns false if there is none, or none anymore. For an output that
// was reused and is gone, the Origin still holds the run and partition that produced it.
func (o *Origins) Lookup(r *Run, i int) (Origin, bool) {
	row := r.Partitions.Row(i)
	switch row.State {
	case sheaf.PartitionSucceeded:
		return Origin{r, i, row}, true
	case sheaf.PartitionReused:
		return o.Candidate(r, i)
	}
	return Origin{}, false
}

// findRange returns the range that holds partition i and the run that produced it, or nil if that run is gone.
func (o *Origins) findRange(r *Run, i int) (ReusedRange, *Run) {
	if o.lastRun != r {
		o.lastRun, o.rangeIndex, o.producer = r, 0, nil
	}
	all := r.Reuse.Ranges
	if o.rangeIndex+1 < len(all) && !all[o.rangeIndex].contains(i) {
		o.rangeIndex++ // usually it is in the range after the previous partition's
	}
	if o.rangeIndex >= len(all) || !all[o.rangeIndex].contains(i) {
		index, ok := r.reusedRangeIndex(i)
		if !ok {
			return ReusedRange{}, nil
		}
		o.rangeIndex = index
	}
	t := all[o.rangeIndex]
	if o.producer == nil || o.producerIndex != t.Producer {
		o.producerIndex, o.producer = t.Producer, o.run(r.Reuse.Producers[t.Producer])
	}
	return t, o.producer
}

// Reachable reports whether an output can be read: it is on a node that is up, and is not known to be lost.
func (o *Origins) Reachable(m Origin) bool {
	if m.Run.Lost.Contains(m.Partition) {
		return false
	}
	up, known := o.up[m.Row.Node]
	if !known {
		n := o.node(m.Row.Node)
		up = n != nil && n.Status != sheaf.NodeDown
		if o.up == nil {
			o.up = map[uint32]bool{}
		}
		o.up[m.Row.Node] = up
	}
	return up
}

// Origin is [Origins.Lookup] for a single partition.
func (s *Snapshot) Origin(r *Run, i int) (Origin, bool) { return s.Origins().Lookup(r, i) }

// ReusedOn yields the partitions whose output was reused, and is on a node.
func (o *Origins) ReusedOn(r *Run, node uint32) iter.Seq2[int, Origin] {
	return func(yield func(int, Origin) bool) {
		isThere := make([]bool, len(r.Reuse.Producers))
		for i, id := range r.Reuse.Producers {
			producer := o.run(id)
			isThere[i] = producer != nil && producer.Partitions != nil && producer.Partitions.OnNode(node).Committed > 0
		}
		for _, t := range r.Reuse.Ranges {
			for i := int(t.First); isThere[t.Producer] && i < int(t.First+t.Count); i++ {
				if m, ok := o.Lookup(r, i); ok && m.Run != r && m.Row.Node == node && !yield(i, m) {
					return
				}
			}
		}
	}
}

// ReusesFrom reports whether a run reuses an output that is on a node.
func (o *Origins) ReusesFrom(r *Run, node uint32) bool {
	for range o.ReusedOn(r, node) {
		return true
	}
	return false
}

// UnreachableReused yields the partitions whose output was reused and is gone, or is on a node that is down.
func (s *Snapshot) UnreachableReused(r *Run) iter.Seq2[int, Origin] {
	return s.Origins().unreachableReused(r)
}

// UnreachableReused is like [Snapshot.UnreachableReused], as of before this entry.
func (t *Txn) UnreachableReused(r *Run) iter.Seq2[int, Origin] {
	return t.Origins().unreachableReused(r)
}

func (o *Origins) unreachableReused(r *Run) iter.Seq2[int, Origin] {
	return func(yield func(int, Origin) bool) {
		if r.Partitions == nil || r.Partitions.Counts()[sheaf.PartitionReused] == 0 {
			return
		}
		intact := make([]bool, len(r.Reuse.Producers))
		for i, id := range r.Reuse.Producers {
			intact[i] = allReachable(o.run(id), o.node)
		}
		for _, t := range r.Reuse.Ranges {
			if intact[t.Producer] {
				continue
			}
			for i := int(t.First); i < int(t.First+t.Count); i++ {
				if r.Partitions.Row(i).State != sheaf.PartitionReused {
					continue
				}
				if m, ok := o.Lookup(r, i); (!ok || !o.Reachable(m)) && !yield(i, m) {
					return
				}
			}
		}
	}
}

// allReachable reports whether a run still has every output that it ever committed, so that they need not be checked one by one.
func allReachable(r *Run, node func(uint32) *Node) bool {
	if r == nil || r.Partitions == nil || len(r.Lost) > 0 || r.Invalidated > 0 {
		return false
	}
	for _, c := range r.NodeCounts() {
		if n := node(c.Node); c.Committed > 0 && (n == nil || n.Status == sheaf.NodeDown) {
			return false
		}
	}
	return true
}

// ReusedBy returns a run that reused outputs of r, or nil. As long as there is one, r cannot be deleted.
func (t *Txn) ReusedBy(r *Run) *Run {
	for other := range t.RunsOfJob(r.Job.Namespace, r.Job.Name) {
		if slices.Contains(other.Reuse.Producers, r.ID) {
			return other
		}
	}
	return nil
}

// Deletable splits finished runs into free and held ones. A run is free if no other run uses its outputs, except runs
// that are free themselves. Each run comes before the runs whose outputs it uses.
func (s *Snapshot) Deletable(ids []sheaf.RunID) (free, held []sheaf.RunID) {
	var runs []*Run
	for _, id := range ids {
		if r := s.Run(id); r != nil && r.Status.Terminal() {
			runs = append(runs, r)
		}
	}
	slices.SortFunc(runs, func(a, b *Run) int { return cmp.Compare(b.Created, a.Created) })
	deleted := map[sheaf.RunID]bool{}
	read := s.RunsBeingRead()
	for _, r := range runs {
		if read[r.ID] || s.reusedByOthers(r, deleted) {
			held = append(held, r.ID)
			continue
		}
		deleted[r.ID] = true
		free = append(free, r.ID)
	}
	return free, held
}

func (s *Snapshot) reusedByOthers(r *Run, deleted map[sheaf.RunID]bool) bool {
	if !r.Job.Reuse {
		return false
	}
	for other := range s.RunsOfJob(r.Job.Namespace, r.Job.Name) {
		if !deleted[other.ID] && slices.Contains(other.Reuse.Producers, r.ID) {
			return true
		}
	}
	return false
}

// Releasable returns those of the expired runs that reuse outputs of another expired run which no unexpired run needs. Expired runs are
// finished and past their retention. A run whose result is being read does not count as expired.
func (s *Snapshot) Releasable(expired []sheaf.RunID) []sheaf.RunID {
	if len(expired) == 0 {
		return nil
	}
	type job struct{ namespace, name string }
	jobs, isExpired, read := map[job]bool{}, map[sheaf.RunID]bool{}, s.RunsBeingRead()
	var runs []*Run
	for _, id := range expired {
		if r := s.Run(id); r != nil && r.Status.Terminal() && !read[id] {
			runs, isExpired[id], jobs[job{r.Job.Namespace, r.Job.Name}] = append(runs, r), true, true
		}
	}
	unneeded := maps.Clone(isExpired)
	for j := range jobs {
		for r := range s.RunsOfJob(j.namespace, j.name) {
			if !isExpired[r.ID] {
				for _, id := range r.Reuse.Producers {
					delete(unneeded, id)
				}
			}
		}
	}
	var ids []sheaf.RunID
	for _, r := range runs {
		if slices.ContainsFunc(r.Reuse.Producers, func(id sheaf.RunID) bool { return unneeded[id] }) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}
