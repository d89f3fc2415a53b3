package fsm

import (
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

var pending, waiting = table.Set(sheaf.PartitionPending), table.Set(table.Waiting)

// adoptOutputs reuses outputs that earlier runs produced from equal shards. The leader has compared the manifests and found the shards
// equal. Everything else is checked here. The reply reports how many outputs were reused.
func (s *step) adoptOutputs(c *AdoptOutputs) error {
	r := s.Run(sheaf.RunID(c.Run))
	switch {
	case r == nil:
		return s.runNotFound(c.Run)
	case !r.Reuse.Pending || r.Status.Terminal() || r.Stopping():
		return nil // repeated, or too late
	case !r.Manifest.Sealed || r.Manifest.Attempt != c.SplitAttempt:
		return sheaf.Conflict.Errorf("the manifest of run %s is not that of split attempt %d", c.Run, c.SplitAttempt)
	}
	a := &adoption{step: s, r: r, reuse: r.Reuse, key: taskKey(r.Run), eligible: map[*state.Run]bool{}, origins: s.Origins()}
	for _, from := range c.Sources {
		if len(from.First) != len(from.Count) || len(from.First) != len(from.MadeAs) {
			return sheaf.Invalid.Errorf("the ranges of run %s are malformed", from.Run)
		}
		source := s.Peek(sheaf.RunID(from.Run))
		if !a.canReuse(source) {
			continue // deleted since: its partitions run
		}
		for i := range from.First {
			a.adopt(source, from.First[i], from.Count[i], from.MadeAs[i])
		}
	}
	a.reuse.AddRanges(a.ranges)
	a.reuse.Pending = !c.Done
	r.Change().Reuse = a.reuse
	if c.Done {
		s.unsettle(r, allRows)
		s.unsettleBelow(r, allRows)
		s.advance(r)
	}
	return nil
}

// adoption reuses the outputs that one entry names.
type adoption struct {
	*step
	r        *state.RunTxn
	reuse    state.Reuse
	ranges   []state.ReusedRange
	key      [32]byte
	eligible map[*state.Run]bool // whether a run may have outputs to reuse; only looked up, never ranged over

	origins      *state.Origins
	lastProducer *state.Run // the last producer that was found
	lastIndex    uint32     // its index in Producers
}

// canReuse reports whether the run can reuse outputs of source: source must be an earlier run of the same job, with partitions and the same
// task.
func (a *adoption) canReuse(source *state.Run) bool {
	ok, known := a.eligible[source]
	if !known {
		ok = source != nil && source.Share == nil && source.Job.Reuse && source.Partitions != nil && source.Created < a.r.Created &&
			source.Job.Namespace == a.r.Job.Namespace && source.Job.Name == a.r.Job.Name && taskKey(source) == a.key
		a.eligible[source] = ok
	}
	return ok
}

// producerIndex returns the index of a producer, and false if it is not allowed or the list is full.
func (a *adoption) producerIndex(r *state.Run) (index uint32, ok bool) {
	if r == a.lastProducer {
		return a.lastIndex, true
	}
	if !a.canReuse(r) {
		return 0, false
	}
	if index, ok = a.reuse.ProducerIndex(r.ID); ok {
		a.lastProducer, a.lastIndex = r, index
	}
	return index, ok
}

// taskKey returns a digest of everything except shards that affects a run's outputs.
func taskKey(r *state.Run) [32]byte {
	return sheaf.TaskKey(sheaf.TaskFacts(r.Job, r.Image, int(r.Manifest.Partitions)))
}

// adopt reuses the outputs in a range that are committed and reachable now. If source reused an output itself, adopt refers to the run that
// produced it, so that chains never grow longer than one link.
func (a *adoption) adopt(source *state.Run, first, count, sourceFirst uint32) {
	t := a.r.Table()
	var next state.ReusedRange // the current range; Count is 0 if there is none
	end := func() {
		if next.Count > 0 { // waiting partitions stay so: for them it is a candidate
			t.Transition(int(next.First), int(next.First+next.Count)-1, pending, sheaf.PartitionReused, false)
			a.reply.Adopted += int(next.Count)
			a.ranges = append(a.ranges, next)
		}
		next.Count = 0
	}
	for i := range count {
		p, q := uint64(first)+uint64(i), uint64(sourceFirst)+uint64(i)
		if p >= uint64(t.Len()) || q >= uint64(source.Partitions.Len()) || len(a.reuse.Ranges)+len(a.ranges) >= state.MaxReusedRanges {
			break
		}
		if row := t.Row(int(p)); !(pending | waiting).Has(row.State) || row.Fence != 0 {
			continue // already placed or reused
		}
		m, ok := a.origins.Lookup(source, int(q))
		if !ok || !a.origins.Reachable(m) {
			continue
		}
		producer, ok := a.producerIndex(m.Run)
		if !ok {
			continue
		}
		if next.Count == 0 || next.Producer != producer || uint64(next.First+next.Count) != p ||
			int(next.ProducerFirst+next.Count) != m.Partition {
			end()
			next = state.ReusedRange{First: uint32(p), Producer: producer, ProducerFirst: uint32(m.Partition)}
		}
		next.Count++
	}
	end()
}

// invalidate makes this run produce an output again, whichever run produced it before. Merges and reduces of other runs that use this run's
// outputs start again, since they may have read the lost output. A merge whose result is sealed continues.
func (s *step) invalidate(r *state.RunTxn, i int, row table.Row) {
	s.dropOutput(r, i, row)
	s.unsettle(r, oneRow(i))
}

// dropOutput is invalidate for a caller that settles the partition itself.
func (s *step) dropOutput(r *state.RunTxn, i int, row table.Row) {
	r.Table().Set(i, invalidatedRow(row))
	s.unsettleBelow(r, oneRow(i))
	if !r.Job.Reuse {
		return
	}
	r.Change().Invalidated++
	if s.lastInvalidated == r {
		return
	}
	s.lastInvalidated = r
	for _, id := range s.LiveRuns() {
		if x := s.Peek(id); (x.Status == sheaf.RunMerging || x.Status == sheaf.RunReducing) && !x.Result.Publishing &&
			slices.Contains(x.Reuse.Producers, r.ID) {
			s.restartReduceOrMerge(s.Run(id))
		}
	}
}

// releaseProducers ends the hold of finished runs on the runs whose outputs they reused. Those outputs count as lost from then on. It
// skips runs that were retried or are being read.
func (s *step) releaseProducers(ids []string) {
	readers := s.Readers()
	for _, id := range ids {
		if r := s.Run(sheaf.RunID(id)); r != nil && r.Status.Terminal() && readers[r.ID] == "" {
			r.Change().Reuse.Producers = make([]sheaf.RunID, len(r.Reuse.Producers))
		}
	}
}
