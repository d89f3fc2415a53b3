package leader

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/testkit/newlevel"
	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// memoryLog applies commands directly. It is not safe for concurrent use.
type memoryLog struct {
	machine *fsm.Machine
	index   uint64
}

func (l *memoryLog) Apply(_ context.Context, command []byte) (any, uint64, error) {
	l.index++
	reply, err := l.machine.Apply(l.index, command)
	return reply, l.index, err
}

func (*memoryLog) VerifyLeader(context.Context) error { return nil }
func (*memoryLog) Barrier(context.Context) error      { return nil }

// newTerm fills in the settings that every term needs.
func newTerm(c Config) *Term {
	c.Logger, c.Anchor = slog.New(slog.DiscardHandler), new(clock.Anchor)
	c.LevelError = func(feature string, _ uint32) error { return sheaf.Conflict.New(feature) }
	if c.SupportedLevel == nil {
		c.SupportedLevel = func(context.Context) (uint32, <-chan struct{}) { return level.First, nil }
	}
	if c.CheckPeerLevels == nil {
		c.CheckPeerLevels = func(context.Context) error { return nil }
	}
	return New(c)
}

func newMemoryTerm() *Term {
	store := state.New(new(state.MemoryChunks))
	return newTerm(Config{Log: &memoryLog{machine: fsm.New(store)}, Store: store})
}

func mustPropose(t *testing.T, term *Term, body fsm.Body) {
	t.Helper()
	if _, err := term.Propose(t.Context(), body); err != nil {
		t.Fatalf("%T %v: %v", body, body, err)
	}
}

func registerJob(run string) *fsm.RegisterJob {
	return &fsm.RegisterJob{Run: run, JobJson: []byte(`{"name":"j","count":9,"retry":{"attempts":1}}`)}
}

// blockingLog applies a command when the test unblocks it. As with raft, an accepted command is applied even if the caller stops
// waiting.
type blockingLog struct {
	memoryLog
	accepted, unblock chan struct{}
}

func (l *blockingLog) Apply(ctx context.Context, command []byte) (reply any, index uint64, err error) {
	l.accepted <- struct{}{}
	applied := make(chan struct{})
	go func() {
		defer close(applied)
		<-l.unblock
		reply, err = l.machine.Apply(1, command)
	}()
	select {
	case <-applied:
		return reply, 1, err
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
}

// TestFollowUpAfterCancel guards against a run that is never placed because its submitter stopped waiting before the command was
// applied.
func TestFollowUpAfterCancel(t *testing.T) {
	store := state.New(new(state.MemoryChunks))
	log := &blockingLog{memoryLog{machine: fsm.New(store)}, make(chan struct{}), make(chan struct{})}
	term := newTerm(Config{Log: log, Store: store})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := term.Propose(ctx, registerJob("r"))
		done <- err
	}()
	<-log.accepted
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) || sheaf.ClassOf(err) != sheaf.TimedOut {
		t.Errorf("got %v, want a timeout caused by the cancellation", err)
	}
	close(log.unblock)
	ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if lease, err := term.Broker.Next(ctx); err != nil || lease.Run != "r" {
		t.Errorf("got evaluation %+v, %v; want one for run r", lease, err)
	}
}

// newestJob requires a level above the floor.
var newestJob = &fsm.RegisterJob{Run: "r", JobJson: []byte(`{"name":"j",` + newlevel.JSON + `,"retry":{"attempts":1}}`)}

// TestLevelIsCheckedBeforeLogging guards against entries at which older servers would halt.
func TestLevelIsCheckedBeforeLogging(t *testing.T) {
	term := newMemoryTerm()
	if _, err := term.Propose(t.Context(), newestJob); sheaf.ClassOf(err) != sheaf.Conflict || term.Snapshot().Index() != 0 {
		t.Errorf("got %v and index %d, want a conflict and no entry", err, term.Snapshot().Index())
	}
}

func TestLevelRisesForTheFirstCommand(t *testing.T) {
	term := newMemoryTerm()
	term.config.SupportedLevel = func(context.Context) (uint32, <-chan struct{}) { return level.Newest, nil }
	mustPropose(t, term, &fsm.Bootstrap{ClusterId: "c"})
	_, _ = term.Propose(t.Context(), newestJob) // the state machine may reject it
	if got := term.Snapshot().Level(); got != level.Newest {
		t.Errorf("got level %d, want %d", got, level.Newest)
	}
}
