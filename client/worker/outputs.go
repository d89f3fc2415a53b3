package worker

import (
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// transfersAtOnce is how many batches of outputs are copied from other nodes at once; more would wait for
	// the same disk.
	transfersAtOnce = 2
	// maxDeleted bounds the confirmed deletions in one message.
	maxDeleted = 1024
)

// transfer copies outputs from another node, and answers when the copies are durable.
func (w *Worker) transfer(f *wire.Fetch) {
	ctx := w.ctx
	w.jobs.Go(func() {
		select {
		case w.transfers <- struct{}{}:
		case <-ctx.Done():
			return
		}
		defer func() { <-w.transfers }()
		t := &transfer.Transfer{Fetch: f, Store: w.cfg.Store, Peer: w.cfg.PeerAt}
		answer := t.Do(ctx)
		if ctx.Err() != nil {
			return
		}
		w.post(func() { w.send(&wire.FromClient{Body: &wire.FromClient_Fetched{Fetched: answer}}) })
	})
}

// Lacks tells the servers that a local output is missing or damaged. Without a session it tells them nothing:
// the next reader will notice again.
func (w *Worker) Lacks(run sheaf.RunID, partition int, attempt uint32, reason string) {
	w.log.Error("cannot read a committed output; reporting it to the servers", "run", run, "partition", partition, "attempt", attempt,
		"reason", reason)
	w.post(func() {
		w.send(&wire.FromClient{Body: &wire.FromClient_Lacking{Lacking: &wire.Lacking{
			Outputs: &wire.Executions{Run: string(run), First: []uint32{uint32(partition)}, Count: []uint32{1}, Attempt: []uint32{attempt}},
			Reason:  reason,
		}}})
	})
}

// Crowded tells the servers that the disk is too full. It does nothing while deletions are under way, since
// their gain is not visible yet.
func (w *Worker) Crowded(c *wire.Crowded) {
	w.post(func() {
		if w.deleting == 0 {
			w.send(&wire.FromClient{Body: &wire.FromClient_Crowded{Crowded: c}})
		}
	})
}

// deleteRun deletes all local data of a run, and confirms it.
func (w *Worker) deleteRun(id sheaf.RunID) {
	w.deleting++
	w.deletions.add(func() {
		err := w.cfg.Store.DeleteRun(id)
		w.post(func() {
			w.deleting--
			if err != nil {
				w.log.Warn("run's data not deleted", "run", id, "error", err)
				return
			}
			w.deleted(id)
		})
	})
}

// deleted confirms that no data of a run is left.
func (w *Worker) deleted(id sheaf.RunID) {
	if w.up.out == nil || !w.up.welcomed {
		return // the next Hello does not list the run
	}
	w.up.deleted = append(w.up.deleted, string(id))
	if len(w.up.deleted) >= maxDeleted {
		w.sendDeleted()
	}
}

// sendDeleted sends the pending confirmations.
func (w *Worker) sendDeleted() {
	if len(w.up.deleted) > 0 {
		w.send(&wire.FromClient{Body: &wire.FromClient_Deleted{Deleted: &wire.Deleted{Runs: w.up.deleted}}})
		w.up.deleted = nil
	}
}
