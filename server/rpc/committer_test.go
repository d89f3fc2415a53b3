package rpc

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// results returns n results. Every textEvery-th has a text of textSize bytes.
func results(first, n, textEvery, textSize int) *wire.Results {
	r := &wire.Results{Run: "r", Generation: 1, Node: "n", Session: 1}
	for i := range n {
		r.Partition = append(r.Partition, uint32(first+i))
		r.Attempt = append(r.Attempt, 1)
		r.Outcome = append(r.Outcome, byte(sheaf.OutcomeSucceeded))
		r.Failure = append(r.Failure, 0)
		r.ExitCode = append(r.ExitCode, 0)
		r.StartedMs = append(r.StartedMs, 1_700_000_000_000)
		r.DurationMs = append(r.DurationMs, 1<<31)
		r.CpuMs = append(r.CpuMs, 1<<31)
		r.PeakMemoryKib = append(r.PeakMemoryKib, 1<<31)
		r.Digest = append(r.Digest, bytes.Repeat([]byte{byte(i)}, 32)...)
		if textEvery > 0 && i%textEvery == 0 {
			r.Text = append(r.Text, &wire.Text{Item: uint32(i), Message: string(bytes.Repeat([]byte("m"), textSize/2)),
				Stderr: string(bytes.Repeat([]byte("e"), textSize/2))})
		}
	}
	return r
}

// The parts are well-formed, fit in a command, and together contain every result once and in order.
func TestSplitResults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 3000).Draw(t, "n")
		r := results(5, n, rapid.IntRange(0, 4).Draw(t, "every"), rapid.IntRange(0, 3000).Draw(t, "size"))
		next, texts := 5, 0
		for _, p := range splitResults(r) {
			if err := p.Check(); err != nil {
				t.Fatal(err)
			}
			if size := proto.Size(p); size > maxCommitBytes {
				t.Fatalf("part of %d items: got %d bytes, want at most %d", len(p.Partition), size, maxCommitBytes)
			}
			for _, i := range p.Partition {
				if int(i) != next {
					t.Fatalf("got partition %d, want %d", i, next)
				}
				next++
			}
			for _, x := range p.Text {
				if len(r.Text) <= texts || r.Text[texts].Message != x.Message || p.Partition[x.Item] != r.Partition[r.Text[texts].Item] {
					t.Fatalf("text %d: got it at another item, want it at its own", texts)
				}
				texts++
			}
		}
		if next != 5+n || texts != len(r.Text) {
			t.Fatalf("got %d items and %d texts, want %d and %d", next-5, texts, n, len(r.Text))
		}
	})
}

// slowLog answers one command each time it is released.
type slowLog struct {
	mu       sync.Mutex
	sizes    []int // number of results in each command
	released chan struct{}
}

func (l *slowLog) Apply(ctx context.Context, c *fsm.Command) (fsm.Reply, error) {
	if _, err := fsm.Encode(c); err != nil {
		return fsm.Reply{}, err
	}
	reply, err := instantLog{}.Apply(ctx, c)
	n := 0
	for _, a := range reply.Answers {
		n += len(a.Partition)
	}
	l.mu.Lock()
	l.sizes = append(l.sizes, n)
	l.mu.Unlock()
	select {
	case <-l.released:
		return reply, err
	case <-ctx.Done():
		return fsm.Reply{}, ctx.Err()
	}
}

// A single result is committed at once. Results that arrive during a commit share the next command, and those that do
// not fit into it are committed in parallel.
func TestGroupCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &slowLog{released: make(chan struct{})}
		var mu sync.Mutex
		answered := 0
		h := &Hub{sessions: map[sheaf.NodeID]*session{}}
		c := newCommitter(log, func(_ *wire.Results, a *wire.Answers) {
			mu.Lock()
			defer mu.Unlock()
			answered += len(a.Partition)
		}, h.sendAnswers)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { _ = c.run(ctx) }()
		s := &session{hub: h, node: "n", wakeup: make(chan struct{}, 1), cancel: func(error) {}}
		next := 0
		add := func(n int) {
			if err := c.add(ctx, results(next, n, 0, 0), s); err != nil {
				t.Error(err)
			}
			next += n
		}
		add(1)
		synctest.Wait()
		for range 40 {
			add(1)
		}
		synctest.Wait()
		if got := fmt.Sprint(log.sizes); got != "[1]" {
			t.Fatalf("got command sizes %s, want [1]", got)
		}
		log.released <- struct{}{}
		synctest.Wait()
		if got := fmt.Sprint(log.sizes); got != "[1 40]" || answered != 1 {
			t.Fatalf("got command sizes %s and %d answered, want [1 40] and 1", got, answered)
		}
		go add(5000)
		synctest.Wait()
		if len(log.sizes) != 4+1 {
			t.Fatalf("got command sizes %v, want %d in flight", log.sizes, maxCommitsInFlight)
		}
		for answered < next {
			log.released <- struct{}{}
			synctest.Wait()
		}
		cancel()
		synctest.Wait()
		if got := len(s.outbox); answered != 5041 || got < 41 {
			t.Errorf("got %d answers in %d messages, want 5041 in at least 41", answered, got)
		}
	})
}

// BenchmarkGroupCommit commits single results of many clients.
func BenchmarkGroupCommit(b *testing.B) {
	var seen sync.WaitGroup
	h := &Hub{sessions: map[sheaf.NodeID]*session{}}
	c := newCommitter(instantLog{}, func(_ *wire.Results, a *wire.Answers) { seen.Add(-len(a.Partition)) }, h.sendAnswers)
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	go func() { _ = c.run(ctx) }()
	s := &session{hub: h, node: "n", wakeup: make(chan struct{}, 1), cancel: func(error) {}}
	r := results(0, 1, 0, 0)
	for b.Loop() {
		seen.Add(1)
		if err := c.add(ctx, r, s); err != nil {
			b.Fatal(err)
		}
		s.mu.Lock()
		s.outbox = s.outbox[:0]
		s.mu.Unlock()
	}
	seen.Wait()
}

type instantLog struct{}

func (instantLog) Apply(_ context.Context, c *fsm.Command) (fsm.Reply, error) {
	var reply fsm.Reply
	for _, r := range c.GetCommitPartitions().Results {
		reply.Answers = append(reply.Answers,
			&wire.Answers{Partition: r.Partition, Attempt: r.Attempt, Verdict: make([]byte, len(r.Partition))})
	}
	return reply, nil
}

// TestBatchDelay: clients batch results for longer the more clients there are, so that the leader's message rate stays the same.
func TestBatchDelay(t *testing.T) {
	for clients, want := range map[int]time.Duration{1: minBatchDelay, 500: minBatchDelay, 1000: 500 * time.Millisecond,
		100_000: maxBatchDelay} {
		if got := batchDelay(clients); got != want {
			t.Errorf("batchDelay(%d): got %v, want %v", clients, got, want)
		}
	}
}
