package worker

import (
	"fmt"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxStrays bounds the strays of one start: 24 MiB of them. Their number is about that of the slots,
	// unless a disk lost records. The next start handles the others.
	maxStrays = 1 << 20
	// straysAtOnce bounds the strays without a verdict: one message of results.
	straysAtOnce = 1024
)

// stray is an attempt with local output and no readable record, and it is not running. Either it was killed
// together with its client, or its record was damaged and it may be committed.
type stray struct {
	run *store.Run
	id  sheaf.RunID
	key store.Key
}

// strays holds the strays found at the start. Only the servers' log can tell whether they are committed. The
// client asks about some at a time, and deletes the uncommitted ones.
type strays struct {
	waiting []stray
	asked   int // questions without an answer
}

// findStrays lists the strays. The first welcome sends the first questions.
func (w *Worker) findStrays() error {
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
			if w.core.Find(string(sheaf.NewExecutionID(id, k.Partition, k.Attempt))) == nil && len(w.strays.waiting) < maxStrays {
				w.strays.waiting = append(w.strays.waiting, stray{st, id, k})
			}
			return nil
		})
		if err != nil {
			w.log.Warn("outputs without a record not listed", "run", id, "error", err)
		}
	}
	if n := len(w.strays.waiting); n > 0 {
		w.log.Info("found outputs without a record; asking the servers which are committed", "attempts", n)
	}
	if damage := w.cfg.Store.Corruptions(); len(damage) > 0 {
		w.log.Error("the store is damaged: unreadable results are lost, committed outputs are kept", "places", len(damage),
			"first", damage[0].Error())
	}
	return w.askStrays()
}

// askStrays asks about the next strays. It reports each as lost: if the output is committed, the servers
// answer so, and any other output is of no use.
func (w *Worker) askStrays() error {
	for len(w.strays.waiting) > 0 && w.strays.asked < straysAtOnce {
		s := w.strays.waiting[0]
		w.strays.waiting = w.strays.waiting[1:]
		r, err := w.bare(s.id)
		if err != nil {
			return err
		}
		w.strays.asked++
		w.core.AdoptResult(&execution.Result{
			Run: r, Partition: uint32(s.key.Partition), Attempt: s.key.Attempt, Generation: r.Generation,
			Outcome: sheaf.OutcomeLost, Failure: sheaf.FailDriver, ExitCode: -1, Stray: true,
			Text: &execution.Text{Message: "its client ended while it ran"},
		})
	}
	return nil
}

// straysAnswered counts answers, and asks about more strays once all have come.
func (w *Worker) straysAnswered(keep, drop []*execution.Result) {
	if w.strays.asked == 0 {
		return
	}
	for _, r := range keep {
		if r.Stray {
			w.strays.asked--
			w.log.Error(
				"a committed output has no readable record: its files are kept, but cannot be listed or merged; make it again with job retry -lost",
				"run", r.Run.ID, "partition", r.Partition, "attempt", r.Attempt)
		}
	}
	for _, r := range drop {
		if r.Stray {
			w.strays.asked--
		}
	}
	if w.strays.asked > 0 {
		return
	}
	if err := w.askStrays(); err != nil {
		w.log.Warn("outputs without a record stay", "error", err)
	}
}
