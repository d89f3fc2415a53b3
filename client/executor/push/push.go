// Package push hands the results of a transient client to holders, which outlive it. Methods must be called on the loop.
package push

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxPushes is the number of concurrent pushes: small results need not wait for a large one, and a sync overlaps with a transfer.
	maxPushes = 3
	// batchBytes ends a batch, so that a node that vanishes in the middle of one loses little.
	batchBytes = 64 << 20
	// maxUnpushed and maxUnpushedBytes limit the results that wait for a holder; so does a quarter of the node's disk. Beyond them no task
	// starts: its work would only be lost with the node.
	maxUnpushed      = 4096
	maxUnpushedBytes = 8 << 30
	// minDelay and maxDelay bound the exponential backoff after failed pushes.
	minDelay = 50 * time.Millisecond
	maxDelay = 2 * time.Second
	// avoidHolder is how long other holders are preferred to one to which a push has failed.
	avoidHolder = 30 * time.Second
)

// Config configures a Pusher.
type Config struct {
	// Store returns the store of a run.
	Store func(*execution.Run) *store.Run
	// Peer connects to the service of another node.
	Peer func(sheaf.NodeID) (client wire.NodesClient, done func(), err error)
	// Keep puts the files that a result has in the output at a URL into the cache. It is called off the loop.
	Keep func(ctx context.Context, namespace, url string, r *execution.Result) error
	// KeepBytes is the largest result for Keep: a copy must fill neither the disk nor the cache.
	KeepBytes int64
	// Disk is the size of the node's disk.
	Disk sheaf.Size
	// Discard gets the results that the log has certainly not committed.
	Discard func(*execution.Result)
}

// Pusher is the queue of results that wait for a holder. The core keeps each of them until its verdict, which comes from the holder.
type Pusher struct {
	cfg  Config
	loop *loop.Loop
	link *uplink.Link

	queue    []*execution.Result
	unpushed map[*execution.Result]bool // queued or in flight
	offered  map[*execution.Result]bool // those of them that a holder may have got
	bytes    int64                      // of those
	inFlight int

	delay   time.Duration        // the current backoff; 0 after a success
	paused  bool                 // during the backoff
	problem string               // why the last push failed
	failed  map[string]time.Time // when a push to each holder last failed
}

// New returns an empty queue.
func New(l *loop.Loop, link *uplink.Link, cfg Config) *Pusher {
	return &Pusher{cfg: cfg, loop: l, link: link, unpushed: map[*execution.Result]bool{}, offered: map[*execution.Result]bool{},
		failed: map[string]time.Time{}}
}

// SendResults pushes the results that need a holder, and sends the others to the leader.
func (p *Pusher) SendResults(list []*execution.Result) {
	if len(list) == 0 {
		return
	}
	var direct []*execution.Result
	for _, r := range list {
		switch {
		case !needsHolder(r):
			direct = append(direct, r)
		case !p.unpushed[r]:
			p.unpushed[r] = true
			p.queue = append(p.queue, r)
			p.bytes += r.Bytes
		}
	}
	p.startPushes()
	p.link.SendResults(direct)
}

// needsHolder reports whether a result has outputs or logs that must outlive this node. A loss is not worth waiting for a holder, and the
// leader has the manifest of a split.
func needsHolder(r *execution.Result) bool {
	isTask := r.Kind == wire.Kind_KIND_PARTITION || r.Kind == wire.Kind_KIND_REDUCE
	switch {
	case !isTask, r.Rejected:
		return false
	case r.Outcome == sheaf.OutcomeLost:
		return r.Digest != [32]byte{} // it has saved a checkpoint
	}
	return true
}

// startPushes starts as many pushes as may be in flight.
func (p *Pusher) startPushes() {
	for len(p.queue) > 0 && p.inFlight < maxPushes && !p.paused {
		maps.DeleteFunc(p.failed, func(_ string, at time.Time) bool { return p.loop.Now.Sub(at) > avoidHolder })
		results := p.nextBatch()
		b := &batch{results: results, store: p.cfg.Store(results[0].Run), namespace: results[0].Run.Namespace,
			avoid: slices.Collect(maps.Keys(p.failed)), isUrgent: p.link.Leaving() || p.offered[results[0]]}
		p.inFlight++
		p.loop.Go(func() {
			err := p.push(p.loop.Context(), b)
			p.loop.Post(func() { p.pushed(b, err) })
		})
	}
	p.link.SetBacklog(p.backlog())
}

// nextBatch takes the first result from the queue, with others that fit in the same message.
func (p *Pusher) nextBatch() (results []*execution.Result) {
	first, size, text := p.queue[0], int64(0), 0
	p.queue = slices.DeleteFunc(p.queue, func(r *execution.Result) bool {
		sameRun := r.Run == first.Run && r.Generation == first.Generation
		full := len(results) == wire.MaxPush || text >= execution.MaxText
		tooLarge := len(results) > 0 && size+r.Bytes > batchBytes
		if !sameRun || full || tooLarge {
			return false
		}
		results = append(results, r)
		size += r.Bytes
		if r.Text != nil {
			text += len(r.Text.Message) + len(r.Text.Stderr)
		}
		return true
	})
	return results
}

// pushed deletes the local copies on which the log has decided, and queues the others again.
func (p *Pusher) pushed(b *batch, err error) {
	p.inFlight--
	for _, r := range b.results {
		if p.isWorthless(b, r) {
			p.cfg.Discard(r)
		}
		p.offered[r] = p.offered[r] || b.holder != ""
	}
	for _, r := range b.decided {
		p.remove(r)
	}
	if len(b.decided) > 0 {
		e := listResults(b.decided)
		superseded := bytes.Repeat([]byte{byte(wire.Verdict_VERDICT_SUPERSEDED)}, len(e.First))
		p.loop.Core.Acked(&wire.Answers{Run: e.Run, Kind: e.Kind, Partition: e.First, Attempt: e.Attempt, Verdict: superseded})
	}
	switch {
	case b.rejected != nil:
		p.remove(b.rejected)
		b.rejected.Reject(fmt.Sprintf("its output cannot be stored on node %s: %v", b.holder, err))
		p.link.SendResults([]*execution.Result{b.rejected})
	case err != nil && len(b.decided) == 0: // otherwise the holder had space for only a part
		p.backOff(b.holder, err)
	default:
		p.delay, p.problem = 0, ""
	}
	remaining := slices.DeleteFunc(b.results, func(r *execution.Result) bool { return !p.unpushed[r] })
	p.queue = append(remaining, p.queue...)
	p.startPushes()
}

// isWorthless reports whether the log will never have a result. The verdict alone does not prove that: an attempt also counts as superseded
// if an earlier push, perhaps of an earlier process, has committed it on another holder.
func (p *Pusher) isWorthless(b *batch, r *execution.Result) bool {
	return slices.Contains(b.uncommitted, r) && !p.offered[r] && !r.Recovered
}

func (p *Pusher) remove(r *execution.Result) {
	delete(p.unpushed, r)
	delete(p.offered, r)
	p.bytes -= r.Bytes
}

// backOff pauses after a failed push. holder is empty if none was found.
func (p *Pusher) backOff(holder string, err error) {
	problem := status.Convert(err).Message()
	if holder != "" {
		p.failed[holder] = p.loop.Now
		problem = "node " + holder + ": " + problem
	}
	if problem != p.problem && !p.loop.Stopping() {
		p.loop.Log.Warn("cannot push results; retrying", "error", problem)
	}
	p.problem = problem
	if p.paused {
		return
	}
	p.paused, p.delay = true, min(max(2*p.delay, minDelay), maxDelay)
	p.loop.After(p.delay, func() {
		p.paused = false
		p.startPushes()
	})
}

// backlog returns why no task should start: too much is unpushed, or pushes keep failing. It returns "" if tasks may start.
func (p *Pusher) backlog() string {
	limit := min(maxUnpushedBytes, int64(p.cfg.Disk)/4)
	switch {
	case len(p.unpushed) > 0 && p.delay == maxDelay:
		return execution.Clip("its results cannot be pushed: "+p.problem, execution.MaxMessage)
	case p.bytes > limit:
		return fmt.Sprintf("more than %s of its results wait to be pushed to a lasting client", sheaf.Size(limit).Rounded())
	case len(p.unpushed) > maxUnpushed:
		return fmt.Sprintf("more than %d of its results wait to be pushed to a lasting client", maxUnpushed)
	}
	return ""
}
