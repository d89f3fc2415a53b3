package worker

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
	run *store.Run
	id  sheaf.RunID
	key store.Key
}

// orphanSet holds the orphans found at startup. Only the servers' log knows whether they are committed. The client queries them
// in batches, and deletes the uncommitted ones.
type orphanSet struct {
	waiting  []orphan
	inFlight int // queries without a verdict
}

// findOrphans lists the orphans. The first welcome sends the first queries.
func (w *Worker) findOrphans() error {
	ids, err := w.cfg.Store.Unsettled()
	if err != nil {
		return fmt.Errorf("list the runs of the store: %w", err)
	}
	for _, id := range ids {
		st, err := w.cfg.Store.Run(id)
		if err != nil {
			return fmt.Errorf("open the store of run %s: %w", id, err)
		}
		err = st.Orphans(func(k store.Key) error {
			if w.core.Find(string(sheaf.NewExecutionID(id, k.Partition, k.Attempt))) == nil && len(w.orphans.waiting) < maxOrphans {
				w.orphans.waiting = append(w.orphans.waiting, orphan{st, id, k})
			}
			return nil
		})
		if err != nil {
			w.log.Warn("cannot list outputs without a record", "run", id, "error", err)
		}
	}
	if n := len(w.orphans.waiting); n > 0 {
		w.log.Info("found outputs without a record; asking the servers which are committed", "attempts", n)
	}
	if corruptions := w.cfg.Store.Corruptions(); len(corruptions) > 0 {
		w.log.Error("the store is corrupt: unreadable results are lost, committed outputs are kept", "positions", len(corruptions),
			"first", corruptions[0].Error())
	}
	return w.queryOrphans()
}

// queryOrphans queries the next orphans. It reports each as lost: if the output is committed, the verdict says so, and any other
// output is of no use.
func (w *Worker) queryOrphans() error {
	for len(w.orphans.waiting) > 0 && w.orphans.inFlight < maxOrphanQueries {
		s := w.orphans.waiting[0]
		w.orphans.waiting = w.orphans.waiting[1:]
		r, err := w.ensureRun(s.id)
		if err != nil {
			return err
		}
		w.orphans.inFlight++
		w.core.AdoptResult(&execution.Result{
			Run: r, Partition: uint32(s.key.Partition), Attempt: s.key.Attempt, Generation: r.Generation,
			Outcome: sheaf.OutcomeLost, Failure: sheaf.FailDriver, ExitCode: -1, Orphan: true,
			Text: &execution.Text{Message: "its client ended while it ran"},
		})
	}
	return nil
}

// orphansAcked counts verdicts, and queries more orphans once all have arrived.
func (w *Worker) orphansAcked(keep, drop []*execution.Result) {
	if w.orphans.inFlight == 0 {
		return
	}
	for _, r := range keep {
		if r.Orphan {
			w.orphans.inFlight--
			w.log.Error(
				"a committed output has no readable record, and cannot be listed or merged; recompute it with job retry -lost",
				"run", r.Run.ID, "partition", r.Partition, "attempt", r.Attempt)
		}
	}
	for _, r := range drop {
		if r.Orphan {
			w.orphans.inFlight--
		}
	}
	if w.orphans.inFlight > 0 {
		return
	}
	if err := w.queryOrphans(); err != nil {
		w.log.Warn("cannot query outputs without a record; keeping them", "error", err)
	}
}
