package worker

import (
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxTransfers is how many batches of outputs are copied from other nodes concurrently; more would wait for the same disk.
	maxTransfers = 2
	// maxDeleted bounds the confirmed deletions in one message.
	maxDeleted = 1024
)

// transfer copies outputs from another node, and replies when the copies are durable.
func (w *Worker) transfer(f *wire.Fetch) {
	ctx := w.ctx
	w.jobs.Go(func() {
		select {
		case w.transfers <- struct{}{}:
		case <-ctx.Done():
			return
		}
		defer func() { <-w.transfers }()
		t := &transfer.Transfer{Fetch: f, Store: w.cfg.Store, Peer: w.cfg.PeerAt, Locks: &w.holder.locks}
		reply := t.Do(ctx)
		if ctx.Err() != nil {
			return
		}
		w.post(func() { w.send(&wire.FromClient{Body: &wire.FromClient_Fetched{Fetched: reply}}) })
	})
}

// ReportMissing reports to the servers that a local output is missing or corrupt. Without a session it does nothing: the next
// reader will notice again.
func (w *Worker) ReportMissing(run sheaf.RunID, partition int, attempt uint32, reason string) {
	w.log.Error("cannot read a committed output; reporting it to the servers", "run", run, "partition", partition, "attempt", attempt,
		"reason", reason)
	w.post(func() {
		w.send(&wire.FromClient{Body: &wire.FromClient_Lacking{Lacking: &wire.Lacking{
			Outputs: &wire.Executions{Run: string(run), First: []uint32{uint32(partition)}, Count: []uint32{1}, Attempt: []uint32{attempt}},
			Reason:  reason,
		}}})
	})
}

// ReportDiskPressure reports to the servers that the disk is too full. It does nothing while deletions are under way, since the
// space that they free is not visible yet.
func (w *Worker) ReportDiskPressure(c *wire.Crowded) {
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
				w.log.Warn("cannot delete the data of a run", "run", id, "error", err)
				return
			}
			w.confirmDeleted(id)
		})
	})
}

// confirmDeleted confirms that no data of a run is left.
func (w *Worker) confirmDeleted(id sheaf.RunID) {
	if w.upstream.out == nil || !w.upstream.welcomed {
		return // the next Hello does not list the run
	}
	w.upstream.deleted = append(w.upstream.deleted, string(id))
	if len(w.upstream.deleted) >= maxDeleted {
		w.sendDeleted()
	}
}

// sendDeleted sends the pending confirmations.
func (w *Worker) sendDeleted() {
	if len(w.upstream.deleted) > 0 {
		w.send(&wire.FromClient{Body: &wire.FromClient_Deleted{Deleted: &wire.Deleted{Runs: w.upstream.deleted}}})
		w.upstream.deleted = nil
	}
}
