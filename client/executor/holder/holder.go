// Package holder stores the outputs of other nodes: those that transient clients push, and those that the leader copies here.
package holder

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"sync"

	"github.com/sheaf-run/agent/client/diskgc"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/retention"
	"github.com/sheaf-run/agent/client/executor/unplaced"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxReceives is how many pushes are stored concurrently. Many share one sync, and slow senders must not block all others.
	maxReceives = 64
	// maxFetches is how many batches of outputs are copied from other nodes concurrently. More would wait for the same disk.
	maxFetches = 2
	// verdictTimeout is how long a sender waits for the log before it tries another holder: longer than an election.
	verdictTimeout = 15 * time.Second
	// fullDiskDelay is how long a node rejects work after a push has filled its disk. Each further push may send much in vain.
	fullDiskDelay = 10 * time.Second
)

// Holder receives outputs, and reports the pushed ones to the leader on behalf of their senders.
type Holder struct {
	loop     *loop.Loop
	link     *uplink.Link
	store    *store.Store
	deleter  *retention.Deleter
	space    *diskgc.Space
	unplaced *unplaced.Tracker

	locks          transfer.Locks
	receives       chan struct{} // a semaphore
	fetches        chan struct{} // a semaphore
	opened         chan struct{} // closed by Open
	gotCheckpoints atomic.Bool

	pending map[attempt]pendingResult // owned by the loop
	shed    chan struct{}             // closed once all that the leader has shed is deleted; owned by the loop

	mu sync.Mutex
	// retried has the latest generation that was pushed, of runs with several. A push does not keep the order of the leader's messages.
	retried map[sheaf.RunID]uint32
}

type attempt struct {
	run               string
	partition, number uint32
}

// pendingResult is a result without a verdict.
type pendingResult struct {
	push  *heldPush
	index int
}

// heldPush is a push that is durable here. It is reported until each result has a verdict, and its attempts stay locked until then.
type heldPush struct {
	results   *wire.Results
	written   []bool // by this push, which may therefore delete them
	verdicts  []byte
	undecided int
	unwanted  []store.Key
	unlock    func()
	done      chan struct{}
}

// New returns a holder whose pushes wait for Open.
func New(l *loop.Loop, link *uplink.Link, st *store.Store, deleter *retention.Deleter, space *diskgc.Space,
	unplaced *unplaced.Tracker) *Holder {
	shed := make(chan struct{})
	close(shed)
	return &Holder{
		shed: shed, retried: map[sheaf.RunID]uint32{},
		loop: l, link: link, store: st, deleter: deleter, space: space, unplaced: unplaced,
		receives: make(chan struct{}, maxReceives),
		fetches:  make(chan struct{}, maxFetches),
		opened:   make(chan struct{}),
		pending:  map[attempt]pendingResult{},
	}
}

// Open lets pushes in. Call it once the outputs that an earlier process left without a verdict are settled. One of them may be the start
// of a push, and its deletion must not race with the repetition of that push.
func (h *Holder) Open() { close(h.opened) }

// GotCheckpoints reports whether a transient client may have pushed a checkpoint to this process.
func (h *Holder) GotCheckpoints() bool { return h.gotCheckpoints.Load() }

// Hold stores a push, reports its results in this node's session, and returns the verdicts. It runs off the loop.
func (h *Holder) Hold(ctx context.Context, r *transfer.Receiver) (*wire.PushReply, error) {
	select {
	case <-h.opened:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	h.noteGeneration(r.Results)
	unlock, err := h.locks.Lock(ctx, sheaf.RunID(r.Results.Run), r.Keys())
	if err != nil {
		return nil, err
	}
	if hasCheckpoints(r.Results) {
		h.gotCheckpoints.Store(true)
	}
	written, err := h.receive(ctx, r)
	reply := &wire.PushReply{}
	if err != nil {
		class := sheaf.ClassOf(err)
		reply.Error, reply.Invalid = err.Error(), class == sheaf.Invalid || class == sheaf.TooLarge
	}
	if len(written) == 0 {
		unlock()
		return reply, nil
	}
	p := &heldPush{
		results:   r.Results.Slice(0, len(written)),
		written:   written,
		verdicts:  make([]byte, len(written)),
		undecided: len(written),
		unlock:    unlock,
		done:      make(chan struct{}),
	}
	h.loop.Post(func() { h.add(p) })
	select {
	case <-p.done:
		reply.Answers = &wire.Answers{Verdict: p.verdicts}
		return reply, nil
	case <-time.After(verdictTimeout):
		return nil, sheaf.Unavailable.New("it gets no response from the leader")
	case <-h.loop.Done():
		return nil, loop.ErrStopped
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// hasCheckpoints reports whether an attempt that has not succeeded comes with files.
func hasCheckpoints(results *wire.Results) bool {
	for i, outcome := range results.Outcome {
		digest := [sha256.Size]byte(results.Digest[sha256.Size*i:])
		if sheaf.Outcome(outcome) != sheaf.OutcomeSucceeded && digest != [sha256.Size]byte{} {
			return true
		}
	}
	return false
}

func (h *Holder) receive(ctx context.Context, r *transfer.Receiver) (written []bool, err error) {
	select {
	case h.receives <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-h.receives }()
	run := sheaf.RunID(r.Results.Run)
	var admitted []store.Key
	r.Admit = func(rec store.Record, bytes int64, isFirst bool) error {
		if r.IsDelivered && rec.Outcome == sheaf.OutcomeSucceeded { // no command fetches a checkpoint
			k := store.Key{Partition: rec.Partition, Attempt: rec.Attempt}
			if err := h.unplaced.Admit(ctx, run, k, bytes, isFirst); err != nil {
				return err
			}
			admitted = append(admitted, k)
		}
		h.space.Make(bytes)
		return nil
	}
	written, err = r.Receive(h.store)
	if unstored := r.Keys()[len(written):]; err != nil {
		h.unplaced.Remove(run, slices.DeleteFunc(admitted, func(k store.Key) bool { return !slices.Contains(unstored, k) })...)
	}
	switch {
	case errors.Is(err, store.ErrBroken):
		h.loop.Post(func() { h.loop.Fail(err) })
	case uplink.IsNoSpace(err): // the leader names other holders meanwhile
		h.loop.Post(func() { h.link.Reject(err) })
		h.loop.After(fullDiskDelay, h.link.Accept)
	}
	return written, err
}

func (h *Holder) add(p *heldPush) {
	for i, partition := range p.results.Partition {
		h.pending[attempt{p.results.Run, partition, p.results.Attempt[i]}] = pendingResult{p, i}
	}
	h.report(p)
}

// report sends the results of a push. Without a stream it does nothing: Repeat follows the next Welcome.
func (h *Holder) report(p *heldPush) {
	m := p.results.Slice(0, len(p.written))
	m.Executor, m.Node, m.Session = p.results.Node, string(h.link.Node()), h.link.Session()
	for _, t := range m.Text {
		t.Message, t.Stderr = execution.Clip(t.Message, execution.MaxMessage), execution.Clip(t.Stderr, execution.MaxStderr)
	}
	h.link.Send(&wire.FromClient{Body: &wire.FromClient_Results{Results: m}})
}

// Repeat reports the pushes again that have results without a verdict.
func (h *Holder) Repeat() {
	reported := map[*heldPush]bool{}
	for _, result := range h.pending {
		if !reported[result.push] {
			reported[result.push] = true
			h.report(result.push)
		}
	}
}

// Acked handles verdicts on pushed results.
func (h *Holder) Acked(a *wire.Answers) {
	if len(a.Partition) != len(a.Attempt) || len(a.Partition) != len(a.Verdict) {
		return
	}
	for i, v := range a.Verdict {
		key, verdict := attempt{a.Run, a.Partition[i], a.Attempt[i]}, wire.Verdict(v)
		result, ok := h.pending[key]
		if !ok || verdict == wire.Verdict_VERDICT_RESEND || verdict == wire.Verdict_VERDICT_UNKNOWN {
			continue
		}
		delete(h.pending, key)
		p := result.push
		p.verdicts[result.index] = v
		wanted := keepsOutput(verdict) || slices.Contains(a.Saved, uint32(i))
		if !wanted && p.written[result.index] {
			p.unwanted = append(p.unwanted, store.Key{Partition: int(key.partition), Attempt: key.number})
		}
		p.undecided--
		if p.undecided == 0 {
			close(p.done)
			h.loop.Go(func() {
				defer p.unlock()
				h.unplaced.Remove(sheaf.RunID(p.results.Run), p.unwanted...)
				h.deleter.DeleteFiles(sheaf.RunID(p.results.Run), p.unwanted)
			})
		}
	}
}

// keepsOutput reports whether a copy stays after a verdict. It does after VERDICT_PUSH, because an earlier report of the same result may
// still be committed.
func keepsOutput(v wire.Verdict) bool {
	return v == wire.Verdict_VERDICT_COMMITTED || v == wire.Verdict_VERDICT_ALREADY || v == wire.Verdict_VERDICT_PUSH
}
