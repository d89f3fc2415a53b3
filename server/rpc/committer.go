package rpc

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
)

const (
	// maxCommitBytes is the maximum size of the results in one command. The rest of fsm.MaxCommand is for its envelope.
	maxCommitBytes = fsm.MaxCommand - 1024
	// maxCommitsInFlight is the maximum number of full commands in flight: enough to hide the latency of a sync, few
	// enough to keep the total latency low.
	maxCommitsInFlight = 4
	// maxQueuedParts is the maximum number of queued parts. When it is reached, the stream readers block.
	maxQueuedParts = 64
	// itemBytes is the approximate size of a result without its message and stderr. It includes the digest of 32 bytes.
	itemBytes = 80
	// maxPartBytes is the maximum size of a part of a client's results. Small parts fill commands well.
	maxPartBytes = 16 << 10
)

// Applier appends a command to the log and returns the state machine's reply.
type Applier interface {
	Apply(ctx context.Context, c *fsm.Command) (fsm.Reply, error)
}

// committer combines the results of all clients into few commands. Under light load it commits each result immediately; under heavy load
// results accumulate while earlier ones are written.
type committer struct {
	log         Applier
	queue       chan resultPart
	onApplied   func(r *wire.Results, a *wire.Answers)
	sendAnswers func(batch []resultPart, reply *fsm.Reply)
}

// resultPart is a subset of one client's results that fits in a command.
type resultPart struct {
	results *wire.Results
	bytes   int
	session *session
}

func newCommitter(log Applier, applied func(*wire.Results, *wire.Answers), sendAnswers func([]resultPart, *fsm.Reply)) *committer {
	return &committer{log: log, queue: make(chan resultPart, maxQueuedParts), onApplied: applied, sendAnswers: sendAnswers}
}

// add queues results that have passed Check. It blocks while too many are in flight.
func (c *committer) add(ctx context.Context, r *wire.Results, sess *session) error {
	for _, x := range splitResults(r) {
		select {
		case c.queue <- resultPart{x, proto.Size(x) + 8, sess}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// run commits results until ctx ends, and then waits for the commits in flight.
func (c *committer) run(ctx context.Context) error {
	var batch []resultPart
	bytes, inFlight := 0, 0
	done := make(chan struct{}, maxCommitsInFlight)
	defer func() {
		for ; inFlight > 0; inFlight-- {
			<-done
		}
	}()
	var overflow *resultPart // taken from the queue, but too large for the current command
	for {
		in := c.queue
		if overflow != nil {
			in = nil
		}
		for more := in != nil; more; { // take everything that is queued before deciding
			select {
			case p := <-in:
				if len(batch) > 0 && bytes+p.bytes > maxCommitBytes {
					overflow, more = &p, false
					break
				}
				batch, bytes = append(batch, p), bytes+p.bytes
			default:
				more = false
			}
		}
		if len(batch) > 0 && (inFlight == 0 || overflow != nil && inFlight < maxCommitsInFlight) {
			full := batch
			batch, bytes = nil, 0
			inFlight++
			go func() {
				c.commit(ctx, full)
				done <- struct{}{}
			}()
			if overflow != nil {
				batch, bytes, overflow = append(batch, *overflow), overflow.bytes, nil
			}
			continue
		}
		if overflow != nil {
			in = nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-done:
			inFlight--
		case p := <-in:
			if len(batch) > 0 && bytes+p.bytes > maxCommitBytes {
				overflow = &p
				continue
			}
			batch, bytes = append(batch, p), bytes+p.bytes
		}
	}
}

// commit applies one command and sends the answers to its clients. If it cannot be applied, their streams are closed, and the clients send
// the results again on the next stream.
func (c *committer) commit(ctx context.Context, batch []resultPart) {
	command := &fsm.CommitPartitions{Results: make([]*wire.Results, len(batch))}
	for i, p := range batch {
		command.Results[i] = p.results
	}
	reply, err := c.log.Apply(ctx, &fsm.Command{Body: &fsm.Command_CommitPartitions{CommitPartitions: command}})
	if err == nil && reply.Err != nil {
		err = reply.Err
	}
	if err == nil && len(reply.Answers) != len(batch) {
		panic(fmt.Sprintf("rpc: %d results were applied, but there are %d answers", len(batch), len(reply.Answers)))
	}
	for i, p := range batch {
		if err != nil {
			p.session.stop(fmt.Errorf("commit results: %w", err))
			continue
		}
		c.onApplied(p.results, reply.Answers[i])
	}
	if err == nil {
		c.sendAnswers(batch, &reply)
	}
}

// splitResults splits results into parts that pack well into commands. It returns small results unchanged.
func splitResults(r *wire.Results) []*wire.Results {
	n := len(r.Partition)
	texts := 0
	for _, t := range r.Text {
		texts += len(t.Message) + len(t.Stderr) + 16
	}
	if n*itemBytes+texts <= maxPartBytes {
		return []*wire.Results{r}
	}
	size := make(map[uint32]int, len(r.Text)) // of the texts, by item
	for _, t := range r.Text {
		size[t.Item] += len(t.Message) + len(t.Stderr) + 16
	}
	var parts []*wire.Results
	lo, bytes := 0, 0
	for i := range n {
		b := itemBytes + size[uint32(i)]
		if i > lo && bytes+b > maxPartBytes {
			parts = append(parts, r.Slice(lo, i))
			lo, bytes = i, 0
		}
		bytes += b
	}
	return append(parts, r.Slice(lo, n))
}
