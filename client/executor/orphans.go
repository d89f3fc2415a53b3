package executor

import (
	"fmt"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxOrphans bounds the orphans of one start: 24 MiB of them. Their number is about that of the slots,
	// unless a disk lost records. The next start handles the others.
	maxOrphans = 1 << 20
	// maxOrphanQueries bounds the orphans without a verdict: one message of results.
	maxOrphanQueries = 1024
)

// orphan is an attempt with local output and no readable record, and it is not running. Either it was killed
// together with its client, or its record was corrupt and it may be committed.
type orphan struct {
	run sheaf.RunID
	key store.Key
}

// orphanSet holds the orphans found at startup. Only the servers' log knows whether they are committed. The client queries them
// in batches, and deletes the uncommitted ones.
type orphanSet struct {
	waiting  []orphan
	inFlight int // queries without a verdict
}

// findOrphans lists the orphans. The first welcome sends the first queries.
func (r *recovery) findOrphans() error {
	ids, err := r.cfg.Store.Unsettled()
	if err != nil {
		return fmt.Errorf("list the runs of the store: %w", err)
	}
	for _, id := range ids {
		st, err := r.cfg.Store.Run(id)
		if err != nil {
			return fmt.Errorf("open the store of run %s: %w", id, err)
		}
		err = st.Orphans(func(k store.Key) error {
			running := r.loop.Core.Find(string(sheaf.NewExecutionID(id, k.Partition, k.Attempt))) != nil
			if !running && len(r.orphans.waiting) < maxOrphans {
				r.orphans.waiting = append(r.orphans.waiting, orphan{id, k})
			}
			return nil
		})
		if err != nil {
			r.loop.Log.Warn("cannot list outputs without a record", "run", id, "error", err)
		}
	}
	if n := len(r.orphans.waiting); n > 0 {
		r.loop.Log.Info("found outputs without a record; asking the servers which are committed", "attempts", n)
	}
	if corruptions := r.cfg.Store.Corruptions(); len(corruptions) > 0 {
		r.loop.Log.Error("the store is corrupt: unreadable results are lost, committed outputs are kept", "positions", len(corruptions),
			"first", corruptions[0].Error())
	}
	return r.queryOrphans()
}

// queryOrphans queries the next orphans. It reports each as lost: if the output is committed, the verdict says so, and any other
// output is of no use.
func (r *recovery) queryOrphans() error {
	for len(r.orphans.waiting) > 0 && r.orphans.inFlight < maxOrphanQueries {
		o := r.orphans.waiting[0]
		r.orphans.waiting = r.orphans.waiting[1:]
		run, err := r.runs.ensure(o.run)
		if err != nil {
			return err
		}
		r.orphans.inFlight++
		r.loop.Core.AdoptResult(&execution.Result{
			Run: run, Partition: uint32(o.key.Partition), Attempt: o.key.Attempt, Generation: run.Generation,
			Outcome: sheaf.OutcomeLost, Failure: sheaf.FailDriver, ExitCode: -1, Orphan: true,
			Text: &execution.Text{Message: "its client ended while it ran"},
		})
	}
	return nil
}

// orphansAcked counts verdicts, and queries more orphans once all have arrived.
func (r *recovery) orphansAcked(keep, drop []*execution.Result) {
	if r.orphans.inFlight == 0 {
		return
	}
	for _, result := range keep {
		if result.Orphan {
			r.orphans.inFlight--
			r.loop.Log.Error(
				"a committed output has no readable record, and cannot be listed or merged; recompute it with job retry -lost",
				"run", result.Run.ID, "partition", result.Partition, "attempt", result.Attempt)
		}
	}
	for _, result := range drop {
		if result.Orphan {
			r.orphans.inFlight--
		}
	}
	if r.orphans.inFlight > 0 {
		return
	}
	if err := r.queryOrphans(); err != nil {
		r.loop.Log.Warn("cannot query outputs without a record; keeping them", "error", err)
	}
}
