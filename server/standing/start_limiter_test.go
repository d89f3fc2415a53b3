package standing

import (
	"cmp"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestStartLimiter guards against ten thousand jobs that are due together and keep every other run waiting for half a minute. Runs that
// cannot begin do not block further starts.
func TestStartLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := state.New(new(state.MemoryChunks))
		machine := fsm.New(store)
		var mu sync.Mutex
		apply := func(body fsm.Body) {
			mu.Lock()
			defer mu.Unlock()
			entry, _ := fsm.Encode(fsm.NewCommand(body)) // Apply fails without an entry
			if reply, err := machine.Apply(store.Snapshot().Index()+1, entry); err != nil || reply.Err != nil {
				t.Errorf("%v: %v", body, cmp.Or(err, reply.Err))
			}
		}
		apply(&fsm.RaiseLevel{Level: level.Newest})
		limiter, n := &startLimiter{snapshot: store.Snapshot, hasRunning: func(sheaf.RunID) bool { return false }}, 0
		expect := func(starts int, want time.Duration) {
			t.Helper()
			begin := time.Now()
			for range starts {
				limiter.wait(t.Context())
				id := fmt.Sprint("run-", n)
				apply(&fsm.RegisterJob{Run: id, JobJson: []byte(`{"name":"j","count":1,"retry":{"attempts":1}}`)})
				limiter.add(sheaf.RunID(id))
				n++
			}
			if got := time.Since(begin); got != want {
				t.Errorf("%d starts: got %v on the fake clock, want %v", starts, got, want)
			}
		}
		expect(maxQueuedStarts, 0)
		go func() {
			time.Sleep(queueTimeout / 2)
			for i := range 10 {
				apply(&fsm.CancelRun{Run: fmt.Sprint("run-", i)})
			}
		}()
		expect(10, queueTimeout/2)
		expect(1000, 1024/maxQueuedStarts*queueTimeout) // nothing begins: one timeout for each full queue
	})
}
