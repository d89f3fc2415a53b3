package executor

import (
	"context"
	"errors"
	"fmt"

	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// errUnknownRun ends a stream that assigned executions of a run without describing the run. Both sides start
// over and agree on the state.
var errUnknownRun = errors.New("executions were assigned before their run was described")

// Hello lists the client's executions for a new stream; see session.Handler.
func (e *Executor) Hello(ctx context.Context, number uint64, out *session.Outbox) (*wire.Hello, error) {
	stored, err := e.cfg.Store.Runs()
	if err != nil {
		return nil, err
	}
	hello := &wire.Hello{Node: string(e.Link.Node())}
	for _, id := range stored {
		hello.Kept = append(hello.Kept, string(id))
	}
	err = e.loop.Call(ctx, func() {
		list := e.loop.Core.Hello()
		hello.Queued, hello.Executing, hello.Finished = list.Queued, list.Executing, list.Finished
		e.Link.Open(out, number)
	})
	return hello, err
}

// minSpaceForWork is what a full disk must have free again. That a small write succeeds means little: its failure has freed a block.
const minSpaceForWork = 1 << 20

// RejectUntil makes the node take no work because its disk is full, until there is space and a write that has failed succeeds.
func (e *Executor) RejectUntil(cause error, write func() error) {
	e.loop.Post(func() {
		e.Link.Reject(cause)
		e.loop.Go(func() {
			for wait.Sleep(e.loop.Context(), uplink.NoSpaceDelay) == nil {
				if e.cfg.Space.Fits(minSpaceForWork) && write() == nil {
					e.loop.Post(e.Link.Accept)
					return
				}
			}
		})
	})
}

// Closed discards a stream that has ended.
func (e *Executor) Closed(ctx context.Context, out *session.Outbox) {
	_ = e.loop.Call(ctx, func() { e.Link.Close(out) }) // an error means that the loop has ended, and the stream with it
}

// Receive handles the leader's messages, in order.
func (e *Executor) Receive(ctx context.Context, m *wire.FromServer) error {
	assignment := m.GetAssign()
	if assignment == nil {
		e.loop.Post(func() { e.handleMessage(m) })
		return ctx.Err()
	}
	var known bool
	if err := e.loop.Call(ctx, func() { known = e.runs.assign(assignment, e.loop.Now) }); err != nil {
		return err
	}
	if !known {
		return fmt.Errorf("run %s: %w", assignment.GetRun(), errUnknownRun)
	}
	return nil
}

func (e *Executor) handleMessage(m *wire.FromServer) {
	core, now := e.loop.Core, e.loop.Now
	switch b := m.GetBody().(type) {
	case *wire.FromServer_Welcome:
		e.Link.Welcome(b.Welcome)
		e.unknown.BeginList()
		e.cfg.Keys.Add(b.Welcome.GetDataKey(), b.Welcome.GetTimeMs())
		core.Welcome(b.Welcome, now)
		e.Holder.Repeat()
		e.preparer.repeat()
		e.Link.Heartbeat()
	case *wire.FromServer_Lease:
		e.Link.Lease(b.Lease)
		e.unknown.EndList()
	case *wire.FromServer_Run:
		if _, err := e.runs.add(b.Run); err != nil {
			e.loop.Log.Error("cannot read the description of a run", "run", b.Run.GetRun(), "error", err)
		}
	case *wire.FromServer_Kill:
		core.Kill(b.Kill, now)
	case *wire.FromServer_TakeBack:
		dropped := core.Retract(sheaf.RunID(b.TakeBack.GetRun()), b.TakeBack.GetGeneration(), b.TakeBack.GetMost())
		e.Link.Send(&wire.FromClient{Body: &wire.FromClient_TakenBack{TakenBack: &wire.TakenBack{Id: b.TakeBack.GetId(),
			Dropped: dropped}}})
	case *wire.FromServer_Answers:
		if b.Answers.GetExecutor() != "" { // a transient client has pushed these results
			e.Holder.Acked(b.Answers)
		} else {
			core.Acked(b.Answers)
		}
	case *wire.FromServer_Discard:
		e.Deleter.Discard(b.Discard)
	case *wire.FromServer_Evict:
		if r := core.Run(sheaf.RunID(b.Evict.GetRun())); r != nil {
			e.Link.ReturnRun(r)
			core.EvictRun(r, now)
		}
	case *wire.FromServer_Guarantees:
		core.Guarantee(b.Guarantees, now)
	case *wire.FromServer_Fetch:
		e.Holder.Fetch(b.Fetch, e.cfg.PeerAt, e.cfg.Room)
	case *wire.FromServer_Shed:
		e.Holder.Shed(b.Shed)
	case *wire.FromServer_WantedDisk:
		e.cfg.Space.OnShortage(int64(b.WantedDisk))
	case *wire.FromServer_Relieving:
		e.cfg.Space.NoteRelief()
	case *wire.FromServer_Expected:
		e.Auditor.Verify(b.Expected)
	case *wire.FromServer_End:
		if b.End.GetUnknown() {
			e.unknown.Add(sheaf.RunID(b.End.GetRun()))
		} else {
			e.Deleter.EndRun(b.End)
		}
	}
}
