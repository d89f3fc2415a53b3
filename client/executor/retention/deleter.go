// Package retention deletes a node's data of runs that the servers have deleted or do not know. Methods must be called on the loop, unless
// their comment says otherwise.
package retention

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// sweepTimeout bounds the deletion of files that merges of a deleted run have left. The servers keep the run's tombstone meanwhile.
const sweepTimeout = 5 * time.Minute

// Deleter deletes in a queue of its own, because deletions may take long and no result must wait for them.
type Deleter struct {
	loop         *loop.Loop
	link         *uplink.Link
	store        *store.Store
	destinations publish.Config
	queue        *loop.SerialQueue
	pending      int // runs that are being deleted, or wait for it
}

// NewDeleter returns a deleter without starting anything.
func NewDeleter(l *loop.Loop, link *uplink.Link, st *store.Store, destinations publish.Config) *Deleter {
	return &Deleter{loop: l, link: link, store: st, destinations: destinations, queue: loop.NewSerialQueue()}
}

// Run deletes until ctx is done and the queue is empty. It runs off the loop.
func (d *Deleter) Run(ctx context.Context) { d.queue.Run(ctx) }

// EndRun ends a run that is over or deleted.
func (d *Deleter) EndRun(end *wire.RunEnd) {
	if leftoversURL(end) == "" {
		d.endRun(sheaf.RunID(end.GetRun()), end.GetDelete())
		return
	}
	d.loop.Go(func() {
		d.sweep(end)
		if !d.loop.Stopping() { // otherwise the servers ask the next process again
			d.loop.Post(func() { d.endRun(sheaf.RunID(end.GetRun()), end.GetDelete()) })
		}
	})
}

// endRun deletes a deleted run immediately if the core does not know it. Otherwise that happens when the core forgets it.
func (d *Deleter) endRun(id sheaf.RunID, deleted bool) {
	if deleted && d.loop.Core.Run(id) == nil {
		d.DeleteRun(id)
		return
	}
	d.loop.Core.RunEnd(id, deleted, d.loop.Now)
}

// sweep deletes the files and uploads that a deleted run has left at its destination, if this client may write there.
func (d *Deleter) sweep(end *wire.RunEnd) {
	ctx, cancel := context.WithTimeout(d.loop.Context(), sweepTimeout)
	defer cancel()
	id, url, access, sweep := sheaf.RunID(end.GetRun()), leftoversURL(end), d.destinations, sweepFiles
	if end.GetNamespace() != "" {
		access = access.For(end.GetNamespace())
	}
	if end.GetUploads() != "" {
		sweep = sweepUploads
	}
	if err := sweep(ctx, access, id, url); err != nil && sheaf.ClassOf(err) != sheaf.Denied && !d.loop.Stopping() {
		d.loop.Log.Error("cannot delete leftover files of a deleted run", "run", id, "destination", url, "error", err)
	}
}

func leftoversURL(end *wire.RunEnd) string {
	return cmp.Or(end.GetUnpublished(), end.GetParts(), end.GetUploads())
}

func sweepFiles(ctx context.Context, access publish.Config, id sheaf.RunID, url string) error {
	destination, err := access.Open(url)
	if err != nil {
		return err
	}
	return errors.Join(publish.Sweep(ctx, destination, id), destination.Close())
}

func sweepUploads(ctx context.Context, access publish.Config, id sheaf.RunID, url string) error {
	prefix, err := bucket.Open(access.Buckets, url)
	if err == nil {
		_, err = prefix.SweepUploads(ctx, id, func(string) bool { return true })
	}
	return err
}

// DeleteRun deletes all local data of a run, and confirms it to the servers.
func (d *Deleter) DeleteRun(id sheaf.RunID) {
	d.pending++
	d.queue.Add(func() {
		err := d.store.DeleteRun(id)
		d.loop.Post(func() {
			d.pending--
			if err != nil {
				d.loop.Log.Warn("cannot delete the data of a run", "run", id, "error", err)
				return
			}
			d.link.ConfirmDeleted(id)
		})
	})
}

// Discard deletes checkpoints that are no longer needed.
func (d *Deleter) Discard(e *wire.Executions) {
	var keys []store.Key
	for i := range min(len(e.First), len(e.Attempt)) {
		keys = append(keys, store.Key{Partition: int(e.First[i]), Attempt: e.Attempt[i]})
	}
	d.queue.Add(func() { d.DeleteFiles(sheaf.RunID(e.Run), keys) })
}

// DeleteFiles deletes the outputs or checkpoints of attempts. It runs off the loop. Kept outputs of failed attempts expire by themselves.
func (d *Deleter) DeleteFiles(run sheaf.RunID, keys []store.Key) {
	for _, k := range keys {
		st, err := d.store.Run(run)
		if err == nil {
			err = st.DeleteFiles(k)
		}
		if err != nil {
			d.loop.Log.Warn("cannot delete output", "run", run, "partition", k.Partition, "attempt", k.Attempt, "error", err)
		}
	}
}

// ReportDiskPressure tells the servers that the disk is too full. It does nothing while deletions are under way, since
// the space that they free is not visible yet. It runs off the loop.
func (d *Deleter) ReportDiskPressure(c *wire.Crowded) {
	d.loop.Post(func() {
		if d.pending == 0 {
			d.link.Send(&wire.FromClient{Body: &wire.FromClient_Crowded{Crowded: c}})
		}
	})
}
