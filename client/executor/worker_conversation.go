package executor

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/workerproc"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/localexec"
)

const (
	// maxStartLog is how much of the end of a start's output is kept. Progress bars may print without end.
	maxStartLog = 256 << 10
	// maxLateOutput is how much of each stream is kept after the last reply. It is held in memory.
	maxLateOutput = 4 << 20
	// shutdownGrace is how long idle workers may take to exit when the client does. It is the default of kill_timeout.
	shutdownGrace = 5 * time.Second
)

// workerConversation runs the protocol with one process, in a goroutine of its own.
type workerConversation struct {
	pool    *workerPool
	loop    *loop.Loop
	process *workerProcess

	idle     atomic.Bool
	group    *cgroup.Group // nil if the process has none
	oomKills int64         // in the group, when the process became ready
}

// run returns when the process is gone, or the client shuts down.
func (c *workerConversation) run(startTimeout time.Duration) {
	p := c.process
	defer context.AfterFunc(c.loop.Context(), c.interrupt)()
	begin := time.Now()
	output, hasStdout, err := c.awaitReady(startTimeout)
	if err == nil {
		startLog, load := output, time.Since(begin)
		if hasStdout {
			startLog = append([]byte("what a worker prints before it is ready belongs to no item, so its stdout is here:\n"), output...)
		}
		c.openGroup()
		c.loop.Post(func() { c.pool.processReady(p, startLog, load) })
		err = c.serve()
	}
	failure := ""
	if err != nil && c.killAndWait() {
		failure = err.Error()
		if errors.Is(err, workerproc.ErrExited) {
			failure = describeExit(p.exited)
		}
	}
	p.conn.Close()
	if c.group != nil {
		c.group.Close()
	}
	if err := p.slot.space.Remove(); err != nil {
		c.loop.Log.Warn("cannot remove the directories of a worker", "run", p.run.ID, "error", err)
	}
	c.loop.Post(func() { c.pool.processEnded(p, output, failure) })
}

// interrupt ends the conversation when the client shuts down. An idle process gets some time to exit.
func (c *workerConversation) interrupt() {
	var delay time.Duration
	if c.idle.Load() {
		delay = shutdownGrace
	}
	c.process.conn.Interrupt(delay)
}

// awaitReady waits until the process is ready, and returns the end of what it has printed meanwhile.
func (c *workerConversation) awaitReady(timeout time.Duration) (output []byte, hasStdout bool, err error) {
	timer := time.AfterFunc(timeout, func() { c.process.signal("SIGKILL", 0) })
	err = c.process.conn.AwaitReady(func(stderr bool, data []byte) {
		hasStdout = hasStdout || !stderr
		output = append(output, data...)
		if len(output) > 2*maxStartLog {
			output = append(output[:0], output[len(output)-maxStartLog:]...)
		}
	})
	if !timer.Stop() {
		err = fmt.Errorf(`the worker did not write {"ready":1} to $SHEAF_WORKER_OUT within its start_timeout of %v`, timeout)
	}
	return output, hasStdout, err
}

// openGroup opens the cgroup of a process that is ready.
func (c *workerConversation) openGroup() {
	var name string
	select {
	case name = <-c.process.started:
	case <-c.process.gone:
	case <-c.loop.Context().Done():
	}
	if name == "" {
		return
	}
	group, err := cgroup.Existing(name, 0)
	if err != nil {
		c.loop.Log.Warn("cannot watch the memory of a worker", "run", c.process.run.ID, "error", err)
		return
	}
	c.group, c.oomKills = group, group.Events().OOMKills
}

// serve serves requests until the process has ended, or must be killed for the returned error.
func (c *workerConversation) serve() error {
	p, shutdown := c.process, c.loop.Context().Done()
	for {
		c.idle.Store(true)
		select {
		case q, ok := <-p.requests:
			if !ok {
				c.readLateOutput()
				c.awaitExit()
				return nil
			}
			c.idle.Store(false)
			if err := c.serveRequest(q); err != nil {
				return err
			}
		case <-p.gone:
			c.readLateOutput()
			c.rejectRequests()
			return workerproc.ErrExited
		case <-shutdown:
			c.readLateOutput()
			return nil
		}
	}
}

// rejectRequests handles the exit of an idle process, for which the loop may just be sending a request.
func (c *workerConversation) rejectRequests() {
	p := c.process
	_ = c.loop.Call(c.loop.Context(), func() { // fails only at the shutdown
		p.failed = true
		select {
		case q, ok := <-p.requests:
			if ok {
				c.pool.requestEnded(p, q.x, nil, false)
			}
		default:
		}
	})
}

// readLateOutput ends the requests of the process, and reports what it prints from then on. That belongs to no partition.
func (c *workerConversation) readLateOutput() {
	p := c.process
	var late localexec.LateOutput
	closed := p.conn.Finish(func(isStderr bool, data []byte) {
		stream := &late.Stdout
		if isStderr {
			stream = &late.Stderr
		}
		kept := min(len(data), maxLateOutput-len(*stream))
		*stream = append(*stream, data[:kept]...)
		late.Lost += len(data) - kept
	})
	select {
	case <-p.gone:
		late.Killed = p.overdue.Load()
	default:
		late.Killed = p.overdue.Load() || !closed
	}
	if report := c.pool.cfg.OnLateOutput; report != nil {
		report(late)
	} else if len(late.Stdout) > 0 {
		c.loop.Log.Warn("a worker printed to stdout after its last reply", "run", p.run.ID, "remedy", "flush before each reply")
	}
}

// awaitExit waits until the process is gone. It reports false if the client shuts down first.
func (c *workerConversation) awaitExit() bool {
	select {
	case <-c.process.gone:
		return true
	case <-c.loop.Context().Done():
		return false
	}
}

// killAndWait is awaitExit for a process that may not exit by itself.
func (c *workerConversation) killAndWait() bool {
	c.process.signal("SIGKILL", 0)
	return c.awaitExit()
}

// describeExit explains why a process ended before it read a request.
func describeExit(x *driverpb.Exited) string {
	switch {
	case x.NotStarted:
		return x.Error
	case x.OutOfMemory:
		return "the worker was killed over its memory limit (raise resources.memory)"
	case x.Signal != "":
		return "the worker was ended by " + x.Signal
	}
	return fmt.Sprintf("the worker exited with code %d before it read a request from $SHEAF_WORKER_IN", x.ExitCode)
}
