package notify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// memoryLog applies commands directly.
type memoryLog struct {
	mu      sync.Mutex
	machine *fsm.Machine
}

func (l *memoryLog) Apply(_ context.Context, c *fsm.Command) (fsm.Reply, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.TimeMs = time.Now().UnixMilli()
	entry, err := fsm.Encode(c)
	if err != nil {
		return fsm.Reply{}, err
	}
	return l.machine.Apply(l.machine.Store().Snapshot().Index()+1, entry)
}

// TestDispatcherOutlastsOutage: a receiver that fails for an hour still gets each notification once, although leaders change meanwhile.
func TestDispatcherOutlastsOutage(t *testing.T) {
	const runs = 50
	synctest.Test(t, func(t *testing.T) {
		store := state.New(new(state.MemoryChunks))
		clusterTime, _ := new(clock.Anchor).Start(0, clock.Now())
		env := control.Env{
			Snapshot: store.Snapshot, Log: &memoryLog{machine: fsm.New(store)}, Clock: clusterTime, Logger: slog.New(slog.DiscardHandler),
		}
		begin, delivered, posts := time.Now(), map[string]int{}, 0
		var mu sync.Mutex
		post := func(_ context.Context, n *state.Notification) error {
			mu.Lock()
			defer mu.Unlock()
			time.Sleep(10 * time.Millisecond)
			posts++
			if time.Since(begin) < time.Hour {
				return errors.New("it answered with status 503")
			}
			delivered[string(n.Run)]++
			return nil
		}
		apply := func(body fsm.Body) {
			t.Helper()
			if _, err := env.Propose(t.Context(), body); err != nil {
				t.Fatal(err)
			}
		}
		runTerm := func() {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
			defer cancel()
			if err := NewDispatcher(env, post).Run(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want %v", err, context.DeadlineExceeded)
			}
		}
		apply(&fsm.Bootstrap{ClusterId: "c"})
		apply(&fsm.RaiseLevel{Level: 3})
		apply(&fsm.WriteSecret{Namespace: "default", Name: "hook", Sealed: []byte("x")})
		apply(&fsm.RegisterNode{NodeJson: []byte(`{"id":"n","name":"n"}`), BootId: "1"})
		job := []byte(
			`{"name":"j","namespace":"default","count":1,"retry":{"attempts":1},"notify":[{"url_secret":"hook","on":["failed"]}]}`)
		for i := range runs {
			id := fmt.Sprint("r", i)
			apply(&fsm.RegisterJob{Run: id, JobJson: job})
			apply(&fsm.NodePrepareFailed{Run: id, Node: "n", Session: 1, Invalid: true, Error: "no such image"})
		}
		runTerm()
		if got, want := store.Snapshot().NotificationError("default", "j"),
			"50 notifications wait: it answered with status 503"; got != want {
			t.Errorf("status during the outage: got %q, want %q", got, want)
		}
		for range 3 {
			runTerm()
		}
		if got := store.Snapshot().NotificationError("default", "j"); got != "" || store.Snapshot().PendingNotifications() > 0 {
			t.Errorf("status after the outage: got %q, want nothing waiting", got)
		}
		for i := range runs {
			if got := delivered[fmt.Sprint("r", i)]; got != 1 {
				t.Errorf("run %d: got %d deliveries, want 1", i, got)
			}
		}
		if limit := 2*runs + 60; posts > limit {
			t.Errorf("got %d posts, want at most %d", posts, limit)
		}
	})
}
