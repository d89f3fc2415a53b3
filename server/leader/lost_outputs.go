package leader

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxLacking bounds the reports that wait for the log. A node that has more to say is asked again.
	maxLacking = 256
	// askedEvery is how long the leader waits before it asks a node again about all outputs of a run.
	askedEvery = time.Minute
)

// lacking holds reports of missing outputs until they are in the log.
type lacking struct {
	mu      sync.Mutex
	reports []lack
	more    map[sheaf.NodeID]bool // nodes whose reports found no room
	wake    chan struct{}         // of size 1

	asked map[askedAll]time.Time // used by keepLacking alone
}

type lack struct {
	node sheaf.NodeID
	*wire.Lacking
}

// askedAll is a question for all outputs of a run on a node.
type askedAll struct {
	node       sheaf.NodeID
	run        sheaf.RunID
	generation uint32
}

func newLacking() lacking {
	return lacking{wake: make(chan struct{}, 1), more: map[sheaf.NodeID]bool{}, asked: map[askedAll]time.Time{}}
}

// Lacking implements rpc.Observer.
func (t *Term) Lacking(node sheaf.NodeID, l *wire.Lacking) {
	t.lacking.mu.Lock()
	if len(t.lacking.reports) < maxLacking {
		t.lacking.reports = append(t.lacking.reports, lack{node, l})
	} else {
		t.lacking.more[node] = true
	}
	t.lacking.mu.Unlock()
	poke(t.lacking.wake)
}

// keepLacking logs what nodes report.
func (t *Term) keepLacking(ctx context.Context) error {
	for {
		t.lacking.mu.Lock()
		reports, more := t.lacking.reports, t.lacking.more
		t.lacking.reports, t.lacking.more = nil, map[sheaf.NodeID]bool{}
		t.lacking.mu.Unlock()
		for _, l := range reports {
			if err := t.lacks(ctx, l); err != nil {
				if ctx.Err() != nil {
					return nil
				}
				t.Logger.Warn("cannot log that a node lacks outputs", "node", l.node, "error", err)
			}
			t.askForRest(l)
		}
		for node := range more {
			t.hub.LookFor(node, "")
		}
		select {
		case <-ctx.Done():
			return nil
		case <-t.lacking.wake:
		}
	}
}

// askForRest asks a node that lacks one output for all others of the run, so that one retry makes them all again.
func (t *Term) askForRest(l lack) {
	r := t.Store.Snapshot().Run(sheaf.RunID(l.Outputs.GetRun()))
	if r == nil {
		return
	}
	now := time.Now()
	maps.DeleteFunc(t.lacking.asked, func(_ askedAll, at time.Time) bool { return now.Sub(at) > askedEvery })
	k := askedAll{l.node, r.ID, r.Generation}
	if _, asked := t.lacking.asked[k]; !asked {
		t.lacking.asked[k] = now
		t.hub.LookFor(l.node, r.ID)
	}
}

// lacks logs the missing outputs of a report. It ignores outputs that the log does not place on the reporting node.
func (t *Term) lacks(ctx context.Context, l lack) error {
	o := l.Outputs
	if o == nil || len(o.First) != len(o.Count) || len(o.First) != len(o.Attempt) {
		return nil
	}
	snap := t.Store.Snapshot()
	r, n := snap.Run(sheaf.RunID(o.Run)), snap.Node(l.node)
	if r == nil || n == nil || r.Partitions == nil {
		return nil
	}
	e := &wire.Executions{Run: o.Run, Generation: r.Generation}
	found := false
	add := func(partition int, attempt uint32) error {
		found = true
		state.AppendExecution(e, partition, attempt)
		if len(e.First) < rangesAtOnce {
			return nil
		}
		full := e
		e = &wire.Executions{Run: o.Run, Generation: r.Generation}
		return t.noteLost(ctx, l, full)
	}
	for i, first := range o.First {
		end := min(int(first)+int(o.Count[i]), r.Partitions.Len())
		for p := int(first); p < end; p++ {
			if row := r.Partitions.Row(p); row.State == sheaf.PartitionSucceeded && row.Attempt == o.Attempt[i] && row.Node == n.Number {
				if err := add(p, row.Attempt); err != nil {
					return err
				}
			}
		}
		if x := r.Reduce; r.IsReduce(int(first)+int(o.Count[i])-1) && x.Done && x.Attempt == o.Attempt[i] && x.Node == n.Number {
			if err := add(r.Partitions.Len(), x.Attempt); err != nil {
				return err
			}
		}
	}
	if !found && l.MergeAttempt > 0 && r.Result.Sealed && r.Result.Attempt == l.MergeAttempt && r.Result.Node == n.Number {
		e = remerge(r)
	}
	return t.noteLost(ctx, l, e)
}

func (t *Term) noteLost(ctx context.Context, l lack, e *wire.Executions) error {
	if len(e.First) == 0 {
		return nil
	}
	if r := t.Store.Snapshot().Run(sheaf.RunID(e.Run)); r != nil && r.Share != nil && t.Shares != nil {
		t.Logger.Warn("a node lacks outputs of a share", "node", l.node, "run", e.Run, "home", r.Share.Home, "reason", l.Reason)
		return t.Shares.DropLost(ctx, r, e)
	}
	reply, err := t.propose(ctx,
		&fsm.Command{Body: &fsm.Command_InvalidateOutput{InvalidateOutput: &fsm.InvalidateOutput{Outputs: e, Reason: l.Reason,
			Note: true}}})
	if class := sheaf.ClassOf(err); err != nil && (class == sheaf.Conflict || class == sheaf.NotFound) {
		return nil // gone meanwhile
	}
	if err == nil && reply.Partitions+reply.Lost > 0 {
		t.Logger.Warn("a node lacks committed outputs", "node", l.node, "run", e.Run, "made again", reply.Partitions, "noted", reply.Lost,
			"reason", l.Reason)
	}
	return err
}

// remerge names one output of a run whose merged manifest is lost. The log cannot note the loss of a manifest alone.
// A retry that makes any output again also merges anew. With a reduce it is the reduce's output: a retry repeats the
// reduce in any case.
func remerge(r *state.Run) *wire.Executions {
	e := &wire.Executions{Run: string(r.ID), Generation: r.Generation}
	switch {
	case !r.Status.Terminal() || len(r.Lost) > 0 || r.Reduce.Lost: // merged again anyway
	case r.Reduce.Done:
		state.AppendExecution(e, r.Partitions.Len(), r.Reduce.Attempt)
	default:
		for p, row := range r.Partitions.In(sheaf.PartitionSucceeded) {
			state.AppendExecution(e, p, row.Attempt)
			break
		}
	}
	return e
}

// Retry runs partitions of a run again. For lost outputs it first logs the losses that only the leader knows.
func (t *Term) Retry(ctx context.Context, c *fsm.RetryRun) (fsm.Reply, error) {
	id, lost := sheaf.RunID(c.Run), c.Which == fsm.RetryRun_WHICH_LOST
	snap := t.Store.Snapshot()
	r := snap.Run(id)
	if r != nil && lost {
		remote := len(t.Outages(snap, r)) > 0
		if _, err := t.remakeRemote(ctx, snap, r, 0); err != nil {
			return fsm.Reply{}, err
		}
		if err := t.resultLost(ctx, id); err != nil {
			return fsm.Reply{}, err
		}
		if snap = t.Store.Snapshot(); remote && !r.Status.Terminal() && snap.Unreached(r) == 0 {
			return fsm.Reply{Index: snap.Index()}, nil // they are pending already
		}
		r = snap.Run(id)
	}
	reply, err := t.Apply(ctx, &fsm.Command{Body: &fsm.Command_RetryRun{RetryRun: c}})
	if err == nil && reply.Err == nil && r != nil && dispatch.NeedsResync(r, lost) {
		for _, n := range snap.Regions() {
			if r.Holds(n) {
				t.hub.Resync(n.ID)
			}
		}
	}
	return reply, err
}

// resultLost prepares a retry of lost outputs for a run whose merged manifest lies on a node that is gone. Below
// [level.Recovery] a retry counts outputs only, and would find nothing lost if all of them lie on other nodes.
func (t *Term) resultLost(ctx context.Context, id sheaf.RunID) error {
	snap := t.Store.Snapshot()
	r := snap.Run(id)
	if r == nil || r.Partitions == nil || !r.Result.Sealed || snap.Unreached(r) > 0 || snap.Level() >= level.Recovery {
		return nil
	}
	n := snap.NodeByNumber(r.Result.Node)
	if n != nil && n.Status == sheaf.NodeReady {
		return nil
	}
	l := lack{Lacking: &wire.Lacking{Reason: "the merged manifest lies on a node that is gone"}}
	if n != nil {
		l.node = n.ID
	}
	return t.noteLost(ctx, l, remerge(r))
}
