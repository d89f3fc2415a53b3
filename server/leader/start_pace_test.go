package leader

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestStartsArePaced guards against ten thousand jobs that are due at once and keep every other run waiting for half a minute.
// Runs that cannot begin do not stop further starts.
func TestStartsArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := state.New(new(state.MemoryChunks))
		term := New(Config{Log: &plainLog{machine: fsm.New(store)}, Store: store, Logger: slog.New(slog.DiscardHandler)})
		apply := func(c *fsm.Command) {
			t.Helper()
			if _, err := term.propose(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		pace, n := term.newStartPace(), 0
		start := func(runs int) (took time.Duration) {
			began := time.Now()
			for range runs {
				pace.wait(t.Context())
				id := fmt.Sprint("run-", n)
				apply(&fsm.Command{Body: &fsm.Command_RegisterJob{RegisterJob: &fsm.RegisterJob{Run: id,
					JobJson: []byte(`{"name":"j","count":1,"retry":{"attempts":1}}`)}}})
				pace.started(sheaf.RunID(id))
				n++
			}
			return time.Since(began)
		}
		if took := start(unbegunStarts); took != 0 {
			t.Errorf("the first starts took %v", took)
		}
		go func() {
			time.Sleep(beginWithin / 2)
			for i := range 10 {
				apply(&fsm.Command{Body: &fsm.Command_CancelRun{CancelRun: &fsm.CancelRun{Run: fmt.Sprint("run-", i)}}})
			}
		}()
		if took := start(10); took != beginWithin/2 {
			t.Errorf("ten starts took %v, and ten runs no longer waited after %v", took, beginWithin/2)
		}
		if took, want := start(1000), 1024/unbegunStarts*beginWithin; took != want {
			t.Errorf("a thousand starts took %v while nothing began, want %v: a pause for each %d", took, want, unbegunStarts)
		}
	})
}
