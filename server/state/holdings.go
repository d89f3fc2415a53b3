package state

import (
	"iter"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// MergedManifest stands for the manifest of a run's result in a [Holding].
const MergedManifest = -1

// Holding names something that nodes store for a run: the last attempt at a partition, that of the reduce, or the [MergedManifest].
type Holding struct {
	Run       *Run
	Partition int
}

// Holders returns the nodes that store it.
func (h Holding) Holders() table.Holders {
	switch r := h.Run; {
	case h.Partition == MergedManifest:
		return table.Holders{Node: r.Result.Node, Copy: r.Result.Copy}
	case r.IsReduce(h.Partition):
		return table.Holders{Node: r.Reduce.Node, Copy: r.Reduce.Copy, Runner: r.Reduce.Runner}
	}
	return h.Run.Partitions.Holders(h.Partition)
}

// Content returns its attempt and its digest. A failed attempt has no digest.
func (h Holding) Content() (attempt uint32, digest table.Digest) {
	switch r := h.Run; {
	case h.Partition == MergedManifest:
		return r.Result.Attempt, r.Result.Digest
	case r.IsReduce(h.Partition):
		return r.Reduce.Attempt, r.Reduce.Output
	}
	row := h.Run.Partitions.Row(h.Partition)
	return row.Attempt, row.Output
}

// IsFailure reports whether it is only the logs of a partition that has failed.
func (h Holding) IsFailure() bool {
	return h.Partition != MergedManifest && !h.Run.IsReduce(h.Partition) && h.Run.Partitions.Row(h.Partition).State == sheaf.PartitionFailed
}

// Holdings yields those of the run itself that a search selects, in ascending order. It leaves out what is known to be lost.
func (r *Run) Holdings(s table.Search) iter.Seq[Holding] {
	return func(yield func(Holding) bool) {
		if r.Partitions == nil {
			return
		}
		if h := (Holding{r, MergedManifest}); r.Result.Sealed && s.Match(h.Holders()) && !yield(h) {
			return
		}
		for p := range r.Partitions.Find(0, r.Partitions.Len()-1, s) {
			if !r.Lost.Contains(p) && !yield(Holding{r, p}) {
				return
			}
		}
		if h := (Holding{r, r.Partitions.Len()}); r.Reduce.Done && !r.Reduce.Lost && s.Match(h.Holders()) {
			yield(h)
		}
	}
}

// expectedPerMessage is the number of outputs in one message of [AppendExpected], about 90 KiB with their digests.
const expectedPerMessage = 2048

// AppendExpected adds a committed output or a manifest to the messages that ask a node whether it has those of one run.
func AppendExpected(list []*wire.Expected, h Holding) []*wire.Expected {
	attempt, digest := h.Content()
	if len(list) == 0 || len(list[len(list)-1].Digests) == expectedPerMessage*len(digest) {
		list = append(list, &wire.Expected{Outputs: &wire.Executions{Run: string(h.Run.ID), Generation: h.Run.Generation}})
	}
	if e := list[len(list)-1]; h.Partition == MergedManifest {
		e.MergeAttempt, e.MergedDigest = attempt, digest[:]
	} else {
		e.Outputs.Add(h.Partition, attempt)
		e.Digests = append(e.Digests, digest[:]...)
	}
	return list
}

// HoldingsOn yields what the log places on a node, as either holder.
func (r *Run) HoldingsOn(node uint32, withFailed bool) iter.Seq[Holding] {
	if r.Partitions == nil || !r.IsHeldOn(node) && (!withFailed || r.Partitions.Counts()[sheaf.PartitionFailed] == 0) {
		return func(func(Holding) bool) {}
	}
	return r.Holdings(table.Search{Match: func(h table.Holders) bool { return h.Has(node) }, WithFailed: withFailed})
}

// IsHeldOn reports whether a node is a holder of a committed output of the run, or of its result.
func (r *Run) IsHeldOn(node uint32) bool { return r.OutputsOn(node)+r.CopiesOn(node) > 0 }

// CopiesOn is like [Run.OutputsOn], for the second holders.
func (r *Run) CopiesOn(node uint32) int {
	n := 0
	if r.Partitions != nil {
		n = int(r.Partitions.OnNode(node).Copies)
	}
	if r.Result.Sealed && r.Result.Copy == node {
		n++
	}
	if r.Reduce.Done && r.Reduce.Copy == node {
		n++
	}
	return n
}

// ReusedHoldings yields the outputs of other runs that r reuses. search returns the search in a producer, and false to skip it.
func (o *Origins) ReusedHoldings(r *Run, search func(producer *Run) (table.Search, bool)) iter.Seq[Holding] {
	return func(yield func(Holding) bool) {
		producers, searches := make([]*Run, len(r.Reuse.Producers)), make([]table.Search, len(r.Reuse.Producers))
		for i, id := range r.Reuse.Producers {
			if producer := o.run(id); producer != nil && producer.Partitions != nil {
				if s, ok := search(producer); ok {
					producers[i], searches[i] = producer, s
				}
			}
		}
		for _, t := range r.Reuse.Ranges {
			producer, first := producers[t.Producer], int(t.ProducerFirst)
			if producer == nil {
				continue
			}
			for p := range producer.Partitions.Find(first, first+int(t.Count)-1, searches[t.Producer]) {
				isReused := r.Partitions.State(int(t.First)+p-first) == sheaf.PartitionReused
				if isReused && !producer.Lost.Contains(p) && !yield(Holding{producer, p}) {
					return
				}
			}
		}
	}
}

// RanOn returns the node that ran the committed or failed attempt at a partition or the reduce, or has taken it from a transient client.
// It returns "" if that node no longer stores it.
func (s *Snapshot) RanOn(r *Run, partition int) sheaf.NodeID {
	if r.IsReduce(partition) {
		return s.NodeID(Holding{r, partition}.Holders().RanOn())
	}
	row := r.Partitions.Row(partition)
	if m, ok := s.Origin(r, partition); ok {
		row = m.Row
	}
	return s.NodeID(row.Holders().RanOn())
}

// SetHolders changes the holders of a [Holding] of the run.
func (r *RunTxn) SetHolders(partition int, h table.Holders) {
	switch {
	case partition == MergedManifest:
		result := &r.Change().Result
		result.Node, result.Copy = h.Node, h.Copy
	case r.IsReduce(partition):
		reduce := &r.Change().Reduce
		reduce.Node, reduce.Copy, reduce.Runner = h.Node, h.Copy, h.Runner
	default:
		r.Table().SetHolders(partition, h)
	}
}

// Current returns the run with the changes so far. It is valid until the next one.
func (r *RunTxn) Current() *Run {
	if r.edit == nil {
		return r.Run
	}
	current := *r.Run
	current.Partitions = r.edit.View()
	return &current
}
