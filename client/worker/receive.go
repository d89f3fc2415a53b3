package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// errUnknownRun ends a stream that assigned executions of a run without describing the run. Both sides start
// over and agree on the state.
var errUnknownRun = errors.New("executions were assigned before their run was described")

// Hello lists the client's executions for a new stream; see session.Handler.
func (w *Worker) Hello(ctx context.Context, number uint64, out *session.Outbox) (*wire.Hello, error) {
	stored, err := w.cfg.Store.Runs()
	if err != nil {
		return nil, err
	}
	var hello *wire.Hello
	err = w.call(ctx, func() {
		l := w.core.Hello()
		hello = &wire.Hello{Node: string(w.cfg.Node.NodeID), Queued: l.Queued, Executing: l.Executing, Finished: l.Finished}
		for _, id := range stored {
			hello.Kept = append(hello.Kept, string(id))
		}
		w.upstream.out, w.upstream.session, w.upstream.welcomed, w.upstream.deleted = out, number, false, nil
	})
	return hello, err
}

// Closed discards a stream that has ended.
func (w *Worker) Closed(ctx context.Context, out *session.Outbox) {
	_ = w.call(ctx, func() { // an error means that the loop has ended, and the stream with it
		if w.upstream.out == out {
			w.upstream.out, w.upstream.welcomed = nil, false
			w.shutdown.ack(w.upstream.sequence)
		}
	})
}

// Receive handles the leader's messages, in order.
func (w *Worker) Receive(ctx context.Context, m *wire.FromServer) error {
	if a := m.GetAssign(); a != nil {
		var known bool
		if err := w.call(ctx, func() { known = w.assign(a) }); err != nil {
			return err
		}
		if !known {
			return fmt.Errorf("run %s: %w", a.GetRun(), errUnknownRun)
		}
		return nil
	}
	w.post(func() { w.receive(m) })
	return ctx.Err()
}

func (w *Worker) assign(a *wire.Executions) bool {
	if a.GetKind() == wire.Kind_KIND_REDUCE && w.addReduce(sheaf.RunID(a.GetRun())) == nil {
		return false
	}
	return w.core.Assign(a, w.now)
}

func (w *Worker) receive(m *wire.FromServer) {
	switch b := m.GetBody().(type) {
	case *wire.FromServer_Welcome:
		w.upstream.welcomed = true
		w.unknown.listed = map[sheaf.RunID]bool{}
		w.upstream.lease = time.Duration(b.Welcome.GetLeaseMs()) * time.Millisecond
		w.cfg.Keys.Add(b.Welcome.GetDataKey(), b.Welcome.GetTimeMs())
		w.core.Welcome(b.Welcome, w.now)
		w.repeatHeld()
		w.repeatPrepared()
		w.sendPrepared()
		w.heartbeat(true)
	case *wire.FromServer_Run:
		if _, err := w.addRun(b.Run); err != nil {
			w.log.Error("cannot read the description of a run", "run", b.Run.GetRun(), "error", err)
		}
	case *wire.FromServer_Kill:
		w.core.Kill(b.Kill, w.now)
	case *wire.FromServer_TakeBack:
		t := b.TakeBack
		dropped := w.core.Retract(sheaf.RunID(t.GetRun()), t.GetGeneration(), t.GetMost())
		w.send(&wire.FromClient{Body: &wire.FromClient_TakenBack{TakenBack: &wire.TakenBack{Id: t.GetId(), Dropped: dropped}}})
	case *wire.FromServer_Answers:
		if b.Answers.GetExecutor() != "" {
			w.heldAnswered(b.Answers)
			return
		}
		w.core.Acked(b.Answers)
	case *wire.FromServer_Discard:
		w.discard(b.Discard)
	case *wire.FromServer_Evict:
		w.evict(sheaf.RunID(b.Evict.GetRun()))
	case *wire.FromServer_Guarantees:
		w.core.Guarantee(b.Guarantees, w.now)
	case *wire.FromServer_Lease:
		w.upstream.lease = time.Duration(b.Lease.GetLeaseMs()) * time.Millisecond
		w.core.Lease(w.now.Add(w.upstream.lease))
		w.shutdown.ack(b.Lease.GetSequence())
		w.reconcileUnknown()
		w.core.SetBatchDelay(time.Duration(b.Lease.GetGatherMs()) * time.Millisecond)
	case *wire.FromServer_Fetch:
		w.transfer(b.Fetch)
	case *wire.FromServer_Expected:
		w.verifyExpected(b.Expected)
	case *wire.FromServer_End:
		if b.End.GetUnknown() {
			w.listUnknown(sheaf.RunID(b.End.GetRun()))
			return
		}
		if b.End.GetUnpublished() != "" {
			w.sweep(b.End)
			return
		}
		w.endRun(b.End)
	}
}

// endRun ends a run that is over or deleted.
func (w *Worker) endRun(end *wire.RunEnd) {
	id := sheaf.RunID(end.GetRun())
	if w.core.Run(id) == nil && end.GetDelete() {
		w.deleteRun(id)
		return
	}
	w.core.RunEnd(id, end.GetDelete(), w.now)
}

// sweepTimeout bounds the deletion of files that merges of a deleted run have left. The servers keep the
// run's tombstone meanwhile.
const sweepTimeout = 5 * time.Minute

// sweep deletes the files that merges of a deleted run have left at its publish destination, if this client
// may write there, and then the run's local data.
func (w *Worker) sweep(end *wire.RunEnd) {
	ctx, id := w.ctx, sheaf.RunID(end.GetRun())
	w.jobs.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
		defer cancel()
		dest, err := w.cfg.Destinations.Open(end.GetUnpublished())
		if err == nil {
			err = errors.Join(publish.Sweep(ctx, dest, id), dest.Close())
		}
		if w.ctx.Err() != nil {
			return // the servers ask the next process again
		}
		if err != nil && sheaf.ClassOf(err) != sheaf.Denied {
			w.log.Error("cannot delete leftover files of a deleted run", "run", id, "destination", end.GetUnpublished(), "error", err)
		}
		w.post(func() { w.endRun(end) })
	})
}
