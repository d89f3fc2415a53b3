package worker

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/datatoken"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxPushes is the number of concurrent pushes: small results need not wait for a large one, and a sync overlaps with a transfer.
	maxPushes = 3
	// pushBytes ends a batch, so that a node that vanishes in the middle of one loses little.
	pushBytes = 64 << 20
	// maxUnpushed and maxUnpushedBytes limit the results that wait for a holder; so does a quarter of the node's disk. Beyond them no task
	// starts: its work would only be lost with the node.
	maxUnpushed      = 4096
	maxUnpushedBytes = 8 << 30
	// minPushDelay and maxPushDelay bound the exponential backoff after failed pushes.
	minPushDelay = 50 * time.Millisecond
	maxPushDelay = 2 * time.Second
	// avoidHolder is how long other holders are preferred to one to which a push has failed.
	avoidHolder = 30 * time.Second
	// findTimeout limits a request to the leader for a holder or a checkpoint.
	findTimeout = 30 * time.Second
)

// pusher is the loop's state of the results that a transient client hands to holders. The core keeps each of them until its verdict, which
// comes from the holder.
type pusher struct {
	queue    []*execution.Result
	unpushed map[*execution.Result]bool // queued or in flight
	bytes    int64                      // of those
	inFlight int
	delay    time.Duration // the current backoff; 0 after a success
	paused   bool          // during the backoff
	problem  string        // why the last push failed
	failed   map[string]time.Time
	backlog  string // why no task starts, or ""
}

// needsPush reports whether a result has outputs or logs that must outlive this node. A loss is not worth waiting for a holder, and the
// leader has the manifest of a split.
func needsPush(r *execution.Result) bool {
	switch {
	case r.Kind != wire.Kind_KIND_PARTITION && r.Kind != wire.Kind_KIND_REDUCE, r.Rejected:
		return false
	case r.Outcome == sheaf.OutcomeLost:
		return r.Digest != [32]byte{}
	}
	return true
}

// push queues the results that need a holder, and returns the others.
func (w *Worker) push(list []*execution.Result) (direct []*execution.Result) {
	p := &w.pusher
	for _, r := range list {
		switch {
		case !needsPush(r):
			direct = append(direct, r)
		case !p.unpushed[r]:
			p.unpushed[r] = true
			p.queue, p.bytes = append(p.queue, r), p.bytes+r.Bytes
		}
	}
	w.startPushes()
	return direct
}

// startPushes starts as many pushes as may be in flight.
func (w *Worker) startPushes() {
	p := &w.pusher
	for len(p.queue) > 0 && p.inFlight < maxPushes && !p.paused {
		batch := p.nextBatch()
		maps.DeleteFunc(p.failed, func(_ string, at time.Time) bool { return w.now.Sub(at) > avoidHolder })
		job := &pushJob{batch: batch, store: runState(batch[0].Run).store, avoid: slices.Collect(maps.Keys(p.failed))}
		p.inFlight++
		ctx := w.ctx
		w.jobs.Go(func() {
			err := w.pushBatch(ctx, job)
			w.post(func() { w.pushed(job, err) })
		})
	}
	w.checkBacklog()
}

// nextBatch takes the first result from the queue, with others that fit in the same message.
func (p *pusher) nextBatch() (batch []*execution.Result) {
	first, size, text := p.queue[0], int64(0), 0
	p.queue = slices.DeleteFunc(p.queue, func(r *execution.Result) bool {
		if r.Run != first.Run || r.Generation != first.Generation || len(batch) == wire.MaxPush ||
			len(batch) > 0 && size+r.Bytes > pushBytes || text >= execution.MaxText {
			return false
		}
		batch, size = append(batch, r), size+r.Bytes
		if r.Text != nil {
			text += len(r.Text.Message) + len(r.Text.Stderr)
		}
		return true
	})
	return batch
}

// pushJob is one push. Its results belong to it until it has ended.
type pushJob struct {
	batch []*execution.Result
	store *store.Run
	avoid []string

	holder   string
	decided  []*execution.Result // the log has decided on them
	rejected *execution.Result   // no holder accepts it
}

// pushBatch finds a holder and pushes to it.
func (w *Worker) pushBatch(ctx context.Context, job *pushJob) error {
	found, err := w.findHolder(ctx, job)
	if err != nil {
		return err
	}
	var valid []*execution.Result
	for _, r := range job.batch {
		if found.GetValid().Contains(r.Partition, r.Attempt) {
			valid = append(valid, r)
		} else {
			job.decided = append(job.decided, r)
		}
	}
	if len(valid) == 0 {
		return nil
	}
	job.holder = found.Holder
	peer, done, err := w.cfg.Peer(sheaf.NodeID(found.Holder))
	if err != nil {
		return err
	}
	defer done()
	reply, err := transfer.Push(datatoken.NewContext(ctx, found.Token), peer, job.store, execution.Columns(valid, w.cfg.Node.NodeID, 0)[0])
	if err != nil {
		return err
	}
	verdicts := reply.GetAnswers().GetVerdict()
	for i, r := range valid {
		switch {
		case i == len(verdicts) && reply.Invalid:
			job.rejected = r
		case i < len(verdicts) && wire.Verdict(verdicts[i]) != wire.Verdict_VERDICT_PUSH:
			job.decided = append(job.decided, r)
			job.store.DropLogs(storeKey(r.Partition, r.Attempt))
		}
	}
	if len(job.decided) < len(job.batch) {
		return errors.New(cmp.Or(reply.Error, "it is being drained"))
	}
	return nil
}

func (w *Worker) findHolder(ctx context.Context, job *pushJob) (*wire.FindHolderResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	leader, session, err := w.session.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return leader.FindHolder(ctx,
		&wire.FindHolderRequest{Node: string(w.cfg.Node.NodeID), Session: session, Ended: listResults(job.batch), Avoid: job.avoid})
}

// listResults lists results of one run and kind.
func listResults(list []*execution.Result) *wire.Executions {
	e := &wire.Executions{Run: string(list[0].Run.BaseID()), Kind: list[0].Kind}
	for _, r := range list {
		e.First, e.Count, e.Attempt = append(e.First, r.Partition), append(e.Count, 1), append(e.Attempt, r.Attempt)
	}
	return e
}

// pushed deletes the local copies on which the log has decided, and queues the others again.
func (w *Worker) pushed(job *pushJob, err error) {
	p := &w.pusher
	p.inFlight--
	settle := func(r *execution.Result) {
		delete(p.unpushed, r)
		p.bytes -= r.Bytes
	}
	for _, r := range job.decided {
		settle(r)
	}
	if len(job.decided) > 0 {
		e := listResults(job.decided)
		w.core.Acked(&wire.Answers{Run: e.Run, Kind: e.Kind, Partition: e.First, Attempt: e.Attempt,
			Verdict: bytes.Repeat([]byte{byte(wire.Verdict_VERDICT_SUPERSEDED)}, len(e.First))})
	}
	switch r := job.rejected; {
	case r != nil:
		settle(r)
		r.Reject(fmt.Sprintf("its output cannot be stored on node %s: %v", job.holder, err))
		w.sendResults([]*execution.Result{r})
	case err != nil:
		w.pushFailed(job.holder, err)
	default:
		p.delay, p.problem = 0, ""
	}
	p.queue = append(slices.DeleteFunc(job.batch, func(r *execution.Result) bool { return !p.unpushed[r] }), p.queue...)
	w.startPushes()
}

// pushFailed starts the backoff. holder is empty if none was found.
func (w *Worker) pushFailed(holder string, err error) {
	p := &w.pusher
	problem := status.Convert(err).Message()
	if holder != "" {
		p.failed[holder] = w.now
		problem = "node " + holder + ": " + problem
	}
	if problem != p.problem && w.ctx.Err() == nil {
		w.log.Warn("cannot push results; retrying", "error", problem)
	}
	p.problem = problem
	if p.paused {
		return
	}
	p.paused, p.delay = true, min(max(2*p.delay, minPushDelay), maxPushDelay)
	time.AfterFunc(p.delay, func() {
		w.post(func() {
			p.paused = false
			w.startPushes()
		})
	})
}

// checkBacklog pauses new starts while too much is unpushed, or while pushes keep failing. The next heartbeat reports it.
func (w *Worker) checkBacklog() {
	p := &w.pusher
	limit := min(maxUnpushedBytes, int64(w.cfg.Resources.Disk)/4)
	switch {
	case len(p.unpushed) > 0 && p.delay == maxPushDelay:
		p.backlog = execution.Clip("its results cannot be pushed: "+p.problem, execution.MaxMessage)
	case p.bytes > limit:
		p.backlog = fmt.Sprintf("more than %s of its results wait to be pushed to a lasting client", sheaf.Size(limit).Rounded())
	case len(p.unpushed) > maxUnpushed:
		p.backlog = fmt.Sprintf("more than %d of its results wait to be pushed to a lasting client", maxUnpushed)
	default:
		p.backlog = ""
	}
	w.core.SetBacklogged(p.backlog != "")
}
