package executor

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/direct"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/unplaced"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// deliverer handles outputs that leave the node while their run continues: it has them sent to the run's bucket, or counts them until
// their command has fetched them.
type deliverer struct {
	cfg      *Config
	loop     *loop.Loop
	link     *uplink.Link
	unplaced *unplaced.Tracker
	uploads  map[*execution.Execution]context.CancelFunc
}

// sendsDirectly reports whether the partitions of a run send their outputs to its bucket.
func (d *runData) sendsDirectly() bool {
	return !d.reduce && !d.spec.GetShare() && delivery.Bucket(d.job) != nil
}

// isDelivered reports whether a command fetches the outputs of a run, and can report them.
func (d *runData) isDelivered() bool {
	_, ok := delivery.ForJob(d.job)
	return ok
}

// send sends the files of a collection to the bucket of its run, if that has one, and then calls done on the loop.
func (v *deliverer) send(x *execution.Execution, work *collection, done func()) {
	if !runState(x.Run).sendsDirectly() || !work.wanted || len(work.manifest) == 0 || v.loop.Stopping() {
		done()
		return
	}
	ctx, cancel := context.WithCancel(v.loop.Context())
	v.uploads[x] = cancel
	sender, generation := v.sender(x.Run), x.Generation
	v.loop.Go(func() {
		defer cancel()
		work.manifest = sender.Send(ctx, work.key, generation, work.manifest)
		work.digest = output.Digest(work.manifest)
		if v.loop.Stopping() { // it gets no record
			sender.Discard(ctx, work.key, generation, work.manifest)
		}
		v.loop.Post(func() {
			delete(v.uploads, x)
			if manifest := work.manifest; x.Stop == execution.StopKilled {
				v.loop.Go(func() { sender.Discard(ctx, work.key, generation, manifest) })
			}
			done()
		})
	})
}

func (v *deliverer) sender(r *execution.Run) *direct.Sender {
	d := runState(r)
	if d.sender != nil {
		return d.sender
	}
	var warned sync.Map
	d.sender = &direct.Sender{Run: r.ID, Job: d.job, Store: d.store, Buckets: v.cfg.Destinations.For(d.job.Namespace).Buckets}
	d.sender.Warn = func(message string) {
		if _, isRepeat := warned.LoadOrStore(message, true); !isRepeat {
			warning := &wire.PrepareResult{Run: string(r.ID), Warning: execution.Clip(message, execution.MaxMessage)}
			v.loop.Post(func() { v.link.SendPrepared(warning) })
		}
	}
	if v.cfg.Transient {
		d.sender.FindHolder = func(ctx context.Context, k store.Key) (context.Context, wire.NodesClient, func(), error) {
			return v.findHolder(ctx, r.ID, k)
		}
	}
	return d.sender
}

// findHolder implements [direct.Sender.FindHolder]. It runs off the loop.
func (v *deliverer) findHolder(ctx context.Context, run sheaf.RunID, k store.Key) (context.Context, wire.NodesClient, func(), error) {
	leader, session, err := v.link.Leader(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	found, err := leader.FindHolder(ctx, &wire.FindHolderRequest{Node: string(v.link.Node()), Session: session, HasObjects: true,
		Ended: &wire.Executions{Run: string(run), Kind: wire.Kind_KIND_PARTITION, First: []uint32{uint32(k.Partition)}, Count: []uint32{1},
			Attempt: []uint32{k.Attempt}}})
	if err != nil {
		return nil, nil, nil, errors.New(status.Convert(err).Message())
	} else if found.GetHolder() == "" {
		return nil, nil, nil, direct.ErrSuperseded
	}
	holder, done, err := v.cfg.Peer(sheaf.NodeID(found.GetHolder()))
	return datatoken.NewContext(ctx, found.GetToken()), holder, done, err
}

// discard removes what was sent for a result that the log will never commit.
func (v *deliverer) discard(r *execution.Result) {
	d, k := runState(r.Run), storeKey(r.Partition, r.Attempt)
	if sender := d.sender; sender != nil {
		v.loop.Go(func() {
			if rec, err := sender.Store.Record(k.Partition, k.Attempt); err == nil {
				sender.Discard(v.loop.Context(), k, rec.Generation, rec.Manifest)
			}
		})
	}
}

// removeSent frees the space of a stored result's files that are in the bucket.
func (v *deliverer) removeSent(r *execution.Result) {
	if sender, k := runState(r.Run).sender, storeKey(r.Partition, r.Attempt); sender != nil && r.HasObjects {
		v.loop.GoDisk(func() { sender.RemoveSent(k) })
	}
}

// drop handles a result whose files the node deletes. A transient client does that also when a holder has committed it.
func (v *deliverer) drop(r *execution.Result) {
	v.unplaced.Remove(r.Run.BaseID(), storeKey(r.Partition, r.Attempt))
	r.Run.AwaitsCommand = r.Run.AwaitsCommand && v.unplaced.IsFull(r.Run.ID)
	if !v.cfg.Transient {
		v.discard(r)
	}
}

// count notes an output that stays on this node until its command has fetched it, or a holder has it.
func (v *deliverer) count(x *execution.Execution, work *collection) {
	if work.bytes == 0 || !runState(x.Run).isDelivered() {
		return
	}
	stored := work.bytes
	if output.HasObjects(work.manifest) {
		m, _ := output.Decode(work.manifest) // this node has encoded it
		stored = sheaf.StoredBytes(m.Files)
	}
	v.unplaced.Add(x.Run.ID, work.key, stored)
	x.Run.AwaitsCommand = v.unplaced.IsFull(x.Run.ID)
}

// update cancels the uploads of killed executions, and lets runs continue whose outputs have left.
func (v *deliverer) update() {
	for x, cancel := range v.uploads {
		if x.Stop == execution.StopKilled {
			cancel()
		}
	}
	for r := range v.loop.Core.Runs {
		r.AwaitsCommand = r.AwaitsCommand && v.unplaced.IsFull(r.ID)
	}
}

// Placed reports outputs that their command has dealt with. Without any, it says that the command is busy with some.
func (e *Executor) Placed(run sheaf.RunID, keys []store.Key) {
	e.deliverer.unplaced.Refresh(run)
	e.deliverer.unplaced.Remove(run, keys...)
	e.loop.Post(e.deliverer.update)
}
