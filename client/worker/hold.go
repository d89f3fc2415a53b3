package worker

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxReceives is how many pushes are stored concurrently. Many share one sync, and slow senders must not block all others.
	maxReceives = 64
	// verdictTimeout is how long an executor waits for the log before it tries another holder: longer than an election.
	verdictTimeout = 15 * time.Second
	// fullHolderDelay is how long a node rejects work after a push has filled its disk. Each further push may send much in vain.
	fullHolderDelay = 10 * time.Second
)

// holder is the state of the results that transient clients have pushed to this node.
type holder struct {
	locks transfer.Locks
	slots chan struct{} // semaphore for the pushes being stored
	// recovered is closed once the outputs that an earlier process left without a verdict are settled. One of them may be the start of
	// a push, and its deletion must not meet the repetition.
	recovered chan struct{}
	// unfinished is set once an attempt that has not succeeded was pushed with a checkpoint.
	unfinished atomic.Bool

	// Owned by the loop.
	recovering int // results of an earlier process without a verdict; -1 once there are none
	pending    map[heldKey]heldItem
}

type heldKey struct {
	run                string
	partition, attempt uint32
}

type heldItem struct {
	push  *heldPush
	index int
}

// heldPush is a push that is durable here, and reported until each result has a verdict. Its attempts stay locked until then.
type heldPush struct {
	results  *wire.Results
	written  []bool // by this push, which may therefore delete them
	verdicts []byte
	open     int
	unwanted []store.Key
	unlock   func()
	done     chan struct{}
}

// Hold stores a push, reports its results in this node's session, and returns the verdicts.
func (w *Worker) Hold(ctx context.Context, r *transfer.Receiver) (*wire.PushReply, error) {
	select {
	case <-w.holder.recovered:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	unlock, err := w.holder.locks.Lock(ctx, sheaf.RunID(r.Results.Run), r.Keys())
	if err != nil {
		return nil, err
	}
	for i, outcome := range r.Results.Outcome {
		if sheaf.Outcome(outcome) != sheaf.OutcomeSucceeded && [32]byte(r.Results.Digest[32*i:]) != [32]byte{} {
			w.holder.unfinished.Store(true)
		}
	}
	written, err := w.receivePush(ctx, r)
	reply := &wire.PushReply{}
	if err != nil {
		reply.Error, reply.Invalid = err.Error(), sheaf.ClassOf(err) == sheaf.Invalid || sheaf.ClassOf(err) == sheaf.TooLarge
	}
	if len(written) == 0 {
		unlock()
		return reply, nil
	}
	p := &heldPush{results: r.Results.Slice(0, len(written)), written: written, verdicts: make([]byte, len(written)), open: len(written),
		unlock: unlock, done: make(chan struct{})}
	w.post(func() {
		for i, partition := range p.results.Partition {
			w.holder.pending[heldKey{p.results.Run, partition, p.results.Attempt[i]}] = heldItem{p, i}
		}
		w.reportHeld(p)
	})
	select {
	case <-p.done:
		reply.Answers = &wire.Answers{Verdict: p.verdicts}
		return reply, nil
	case <-time.After(verdictTimeout):
		return nil, sheaf.Unavailable.New("it gets no response from the leader")
	case <-w.done:
		return nil, errShuttingDown
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// GotCheckpoints reports whether a transient client may have pushed a checkpoint to this process.
func (w *Worker) GotCheckpoints() bool { return w.holder.unfinished.Load() }

func (w *Worker) receivePush(ctx context.Context, r *transfer.Receiver) (written []bool, err error) {
	select {
	case w.holder.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-w.holder.slots }()
	written, err = r.Receive(w.cfg.Store)
	if errors.Is(err, store.ErrBroken) {
		w.post(func() { w.fail(err) })
	} else if isNoSpace(err) { // the leader names other holders meanwhile
		w.post(func() { w.setRejecting(err) })
		time.AfterFunc(fullHolderDelay, func() { w.post(func() { w.setRejecting(nil) }) })
	}
	return written, err
}

// reportHeld sends the results of a push. Without a stream it does nothing: repeatHeld follows the next Welcome.
func (w *Worker) reportHeld(p *heldPush) {
	m := p.results.Slice(0, len(p.written))
	m.Executor, m.Node, m.Session = p.results.Node, string(w.cfg.Node.NodeID), w.upstream.session
	for _, t := range m.Text {
		t.Message, t.Stderr = execution.Clip(t.Message, execution.MaxMessage), execution.Clip(t.Stderr, execution.MaxStderr)
	}
	w.send(&wire.FromClient{Body: &wire.FromClient_Results{Results: m}})
}

// repeatHeld reports the pushes again that have results without a verdict.
func (w *Worker) repeatHeld() {
	reported := map[*heldPush]bool{}
	for _, x := range w.holder.pending {
		if !reported[x.push] {
			reported[x.push] = true
			w.reportHeld(x.push)
		}
	}
}

// heldAnswered handles verdicts on pushed results. A copy stays after VERDICT_PUSH: an earlier report of it may still be committed.
func (w *Worker) heldAnswered(a *wire.Answers) {
	if len(a.Partition) != len(a.Attempt) || len(a.Partition) != len(a.Verdict) {
		return
	}
	for i, v := range a.Verdict {
		key, verdict := heldKey{a.Run, a.Partition[i], a.Attempt[i]}, wire.Verdict(v)
		x, ok := w.holder.pending[key]
		if !ok || verdict == wire.Verdict_VERDICT_RESEND || verdict == wire.Verdict_VERDICT_UNKNOWN {
			continue
		}
		delete(w.holder.pending, key)
		p := x.push
		p.verdicts[x.index] = v
		wanted := verdict == wire.Verdict_VERDICT_COMMITTED || verdict == wire.Verdict_VERDICT_ALREADY ||
			verdict == wire.Verdict_VERDICT_PUSH || slices.Contains(a.Saved, uint32(i))
		if !wanted && p.written[x.index] {
			p.unwanted = append(p.unwanted, storeKey(key.partition, key.attempt))
		}
		p.open--
		if p.open == 0 {
			close(p.done)
			w.jobs.Go(func() {
				defer p.unlock()
				w.deleteFiles(sheaf.RunID(p.results.Run), p.unwanted)
			})
		}
	}
}

// deleteFiles deletes the outputs or checkpoints of attempts. The kept outputs of failed attempts expire by themselves.
func (w *Worker) deleteFiles(run sheaf.RunID, keys []store.Key) {
	for _, k := range keys {
		st, err := w.cfg.Store.Run(run)
		if err == nil {
			err = st.DeleteFiles(k)
		}
		if err != nil {
			w.log.Warn("cannot delete output", "run", run, "partition", k.Partition, "attempt", k.Attempt, "error", err)
		}
	}
}

// countRecovered counts verdicts on the results of an earlier process, and accepts pushes after the last one.
func (w *Worker) countRecovered(keep, drop []*execution.Result) {
	h := &w.holder
	if h.recovering < 0 {
		return
	}
	for _, r := range slices.Concat(keep, drop) {
		if r.Recovered {
			h.recovering--
		}
	}
	if h.recovering == 0 && w.orphans.inFlight == 0 {
		h.recovering = -1
		w.records.afterDeletions(func() { close(h.recovered) })
	}
}
