package executor

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/client/devices"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// flushPoll is the interval between checks for verdicts, which usually take a few milliseconds.
const flushPoll = 2 * time.Millisecond

// Activity returns the node's present activity.
func (e *Executor) Activity(ctx context.Context) (execution.Activity, error) {
	return loop.Query(ctx, e.loop, e.loop.Core.Activity)
}

// Usage returns the node's capacity, and the part that executions have reserved.
func (e *Executor) Usage(ctx context.Context) (execution.Usage, error) {
	return loop.Query(ctx, e.loop, e.loop.Core.Usage)
}

// Flush keeps the node from starting anything more, and waits until the tasks that have exited have their verdicts, or ctx is done.
func (e *Executor) Flush(ctx context.Context) {
	for {
		pending, err := loop.Query(ctx, e.loop, e.loop.Core.Flush)
		if err != nil || !pending {
			return
		}
		if wait.Sleep(ctx, flushPoll) != nil {
			return
		}
	}
}

// Evict stops the running tasks gracefully, so that they continue on other nodes.
func (e *Executor) Evict() { e.loop.Post(func() { e.loop.Core.Evict(e.loop.Now) }) }

// ExpectSignal delays the exits of tasks for a while, because SIGTERM may be on its way to them and to the client.
func (e *Executor) ExpectSignal() { e.loop.Post(e.exits.expectSignal) }

// SetDisk sets how many bytes executions may use from now on.
func (e *Executor) SetDisk(bytes int64) { e.loop.Post(func() { e.loop.Core.SetDisk(bytes) }) }

// SetDevices replaces the node's devices. Executions keep theirs, even if these have vanished.
func (e *Executor) SetDevices(v *devices.Inventory) { e.loop.Post(func() { e.starter.setDevices(v) }) }

// Follow makes the logs of a running local execution readable, even if it has not printed yet. It reports
// whether there is such an execution; attempt 0 is any.
func (e *Executor) Follow(ctx context.Context, run sheaf.RunID, partition, attempt uint32) bool {
	running, _ := loop.Query(ctx, e.loop, func() bool { return e.logs.openRunning(run, partition, attempt) }) // nothing runs after an error
	return running
}
