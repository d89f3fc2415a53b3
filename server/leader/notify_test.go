package leader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// lockedLog is a log that several loops of a term use.
type lockedLog struct {
	mu sync.Mutex
	plainLog
}

func (l *lockedLog) Apply(ctx context.Context, command []byte) (any, uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.plainLog.Apply(ctx, command)
}

// TestNoticesSurvive: a receiver that fails for an hour still gets each notice, although leaders change meanwhile. Few entries
// confirm them.
func TestNoticesSurvive(t *testing.T) {
	const runs = 50
	synctest.Test(t, func(t *testing.T) {
		store := state.New(new(state.MemoryChunks))
		log := &lockedLog{plainLog: plainLog{machine: fsm.New(store)}}
		begin, got, tries := time.Now(), map[string]int{}, 0
		var mu sync.Mutex
		post := func(_ context.Context, n *state.Notice) error {
			mu.Lock()
			defer mu.Unlock()
			time.Sleep(10 * time.Millisecond)
			tries++
			if time.Since(begin) < time.Hour {
				return errors.New("it answered with status 503")
			}
			got[string(n.Run)]++
			return nil
		}
		term := func() *Term {
			return New(Config{Log: log, Store: store, Logger: slog.New(slog.DiscardHandler), Post: post})
		}
		apply := func(c *fsm.Command) {
			t.Helper()
			if _, err := term().propose(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		apply(&fsm.Command{Body: &fsm.Command_Bootstrap{Bootstrap: &fsm.Bootstrap{ClusterId: "c"}}})
		apply(&fsm.Command{Body: &fsm.Command_RaiseLevel{RaiseLevel: &fsm.RaiseLevel{Level: 3}}})
		apply(&fsm.Command{Body: &fsm.Command_WriteSecret{WriteSecret: &fsm.WriteSecret{Namespace: "default", Name: "hook",
			Sealed: []byte("x")}}})
		apply(&fsm.Command{Body: &fsm.Command_RegisterNode{RegisterNode: &fsm.RegisterNode{NodeJson: []byte(`{"id":"n","name":"n"}`),
			BootId: "1"}}})
		lead := func(d time.Duration) {
			ctx, stop := context.WithTimeout(t.Context(), d)
			defer stop()
			if err := term().keepNotices(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("the loop ended with %v", err)
			}
		}
		for i := range runs {
			id := fmt.Sprint("r", i)
			apply(&fsm.Command{Body: &fsm.Command_RegisterJob{RegisterJob: &fsm.RegisterJob{Run: id, JobJson: []byte(
				`{"name":"j","namespace":"default","count":1,"retry":{"attempts":1},"notify":[{"url_secret":"hook","on":["failed"]}]}`)}}})
			apply(&fsm.Command{Body: &fsm.Command_NodePrepareFailed{NodePrepareFailed: &fsm.NodePrepareFailed{Run: id, Node: "n",
				Session: 1, Invalid: true, Error: "no such image"}}})
		}
		lead(20 * time.Minute)
		if got, want := store.Snapshot().UndeliveredNotices("default", "j"),
			"50 notifications wait: it answered with status 503"; got != want {
			t.Errorf("the status says %q, not %q", got, want)
		}
		for range 3 {
			lead(20 * time.Minute)
		}
		if problem := store.Snapshot().UndeliveredNotices("default", "j"); problem != "" || store.Snapshot().WaitingNotices() > 0 {
			t.Errorf("after an hour and more, %s", problem)
		}
		for i := range runs {
			if n := got[fmt.Sprint("r", i)]; n != 1 {
				t.Errorf("run %d was told %d times", i, n)
			}
		}
		if tries > 2*runs+60 {
			t.Errorf("%d tries", tries)
		}
	})
}
