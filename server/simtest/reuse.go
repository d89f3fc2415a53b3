package simtest

import (
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// identicalInputs reports whether all runs of a job read the same data in this seed, so that entire results are reused.
func (w *world) identicalInputs() bool { return w.out.Seed%6 == 0 }

// maxIdenticalPartitions is the maximum number of partitions of such runs. It is small, so that some runs succeed with all of them.
const maxIdenticalPartitions = 6

// content identifies the data that a partition reads. Runs of the same job share most of it, in different partitions.
func (w *world) content(run sheaf.RunID, partition int) [2]uint64 {
	if w.identicalInputs() {
		return [2]uint64{uint64(partition)}
	}
	shifted := uint64(partition) + w.seededHash("shift %s", run)%3
	return [2]uint64{shifted, w.seededHash("version %s %d", run, shifted) % 5 / 4}
}

// compareRuns reuses outputs of earlier runs for runs that were just split. Occasionally it requests nonexistent outputs, repeats a
// request, or splits it.
func (l *leader) compareRuns() {
	w, snap := l.w, l.w.snap()
	for r := range snap.LiveRuns() {
		if !r.Reuse.Pending || w.chance(2) {
			continue
		}
		c := &fsm.AdoptOutputs{Run: string(r.ID), SplitAttempt: r.Manifest.Attempt, Done: !w.chance(3)}
		if w.chance(10) {
			c.SplitAttempt++
		}
		for source := range snap.Runs() {
			if source.Partitions == nil || source.Job.Name != r.Job.Name && !w.chance(4) {
				continue
			}
			x := &fsm.AdoptOutputs_Source{Run: string(source.ID)}
			for p := range r.Partitions.Len() {
				for q := range source.Partitions.Len() {
					if w.content(r.ID, p) == w.content(source.ID, q) && !w.chance(8) {
						x.First, x.Count, x.MadeAs = append(x.First, uint32(p)), append(x.Count, 1), append(x.MadeAs, uint32(q))
					}
				}
			}
			if w.chance(4) {
				n := uint32(source.Partitions.Len())
				x.First, x.Count, x.MadeAs = append(x.First, n+w.rng.Uint32N(9)), append(x.Count, 3), append(x.MadeAs, n)
			}
			c.Sources = append(c.Sources, x)
		}
		l.propose(fsm.NewCommand(c), nil)
	}
}

// adopted checks reused outputs: each must be committed by another existing run of the same job, with the same task
// and shard, and the partition must never have been placed.
func (o *oracle) adopted(c *fsm.AdoptOutputs, before, after *state.Snapshot) {
	w := o.w
	old, run := before.Run(sheaf.RunID(c.Run)), after.Run(sheaf.RunID(c.Run))
	for i := range run.Partitions.Len() {
		if old.Partitions.Row(i).State == run.Partitions.Row(i).State {
			continue
		}
		s := o.shadow(c.Run, wire.Kind_KIND_PARTITION, uint32(i))
		if run.Partitions.Row(i).State != sheaf.PartitionReused || s.fence != 0 || s.committed != 0 || old.Stopping() ||
			!old.Reuse.Pending {
			w.fail("partition %d of %s is reused as %+v, expected %+v", i, c.Run, run.Partitions.Row(i), s)
		}
		t, _ := run.ReusedRangeAt(i)
		producer := before.Run(run.Reuse.Producers[t.Producer])
		producerPartition := int(t.ProducerFirst) + i - int(t.First)
		produced := o.shadow(string(producer.ID), wire.Kind_KIND_PARTITION, uint32(producerPartition))
		switch {
		case produced == nil || produced.committed == 0:
			w.fail("partition %d of %s is reused from partition %d of %s, which has no output",
				i, c.Run, producerPartition, producer.ID)
		case producer.Job.Name != run.Job.Name || producer.Job.Namespace != run.Job.Namespace || !producer.Job.Reuse ||
			producer.Created >= run.Created:
			w.fail("run %s reuses outputs of %s, which is not an earlier run of its job", c.Run, producer.ID)
		case !slices.Equal(sheaf.TaskFacts(producer.Job, producer.Image, producer.Partitions.Len()),
			sheaf.TaskFacts(run.Job, run.Image, run.Partitions.Len())):
			w.fail("run %s reuses outputs of %s, whose task differs", c.Run, producer.ID)
		case w.content(run.ID, i) != w.content(producer.ID, producerPartition):
			w.fail("partition %d of %s is reused from partition %d of %s, which read something else",
				i, c.Run, producerPartition, producer.ID)
		}
		s.adopted = true
		w.out.Reused++
	}
}

// checkProducers checks that the runs from which a run reuses outputs still exist.
func (o *oracle) checkProducers(after *state.Snapshot, run *state.Run) {
	for _, id := range run.Reuse.Producers {
		if producer := after.Run(id); producer == nil || producer.Created >= run.Created {
			o.w.fail("run %s has outputs of %s, which is %v", run.ID, id, producer)
		}
	}
}

// checkInvalidation checks that a run's merges start again when it invalidates an output, unless their result is already sealed.
func (o *oracle) checkInvalidation(id sheaf.RunID, before, after *state.Snapshot) {
	if before.Run(id).Invalidated == after.Run(id).Invalidated {
		return
	}
	for r := range after.LiveRuns() {
		if slices.Contains(r.Reuse.Producers, id) && !r.Result.Publishing {
			o.runs[string(r.ID)].merge.valid = nil
		}
	}
}

// origin returns the execution that created a partition's committed output, and the client that has it, or nil if it
// is gone.
func (w *world) origin(snap *state.Snapshot, r *state.Run, i int) (execution, *client) {
	m, ok := snap.Origin(r, i)
	if !ok {
		return execution{}, nil
	}
	return execution{string(m.Run.ID), wire.Kind_KIND_PARTITION, uint32(m.Partition), m.Row.Attempt},
		w.client(snap.NodeByNumber(m.Row.Node).ID)
}
