package wasm

import (
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// errUnknownHandle: the handle in Start is unknown or was released.
var errUnknownHandle = errors.New("the module was not prepared in this driver process")

// execution is the driver's state from a Start to its Exited.
type execution struct {
	id             string
	session        *session
	run            runMessage
	cpuMHz         int64
	oomOffset      int32
	requiredMounts []mount // the mounts that its worker must be able to access
	window         drivers.Window
	attempts       int // how often it was given to a worker; owned by the pool

	mu          sync.Mutex
	worker      *workerProcess // nil unless it is running
	stopped     bool
	startedSent bool // its Started was sent; a second worker must not repeat it
	grace       *time.Timer
	startTime   time.Time
	peak        uint64 // measured when it was killed
}

// outcome is the state of the worker after an execution.
type outcome int

const (
	workerAlive outcome = iota
	workerDead
	workerDiedEarly // the worker died before the execution started: another can run it
)

// stop terminates the execution after the grace. Modules receive no signals, so the execution may only end by
// itself during the grace.
func (e *execution) stop(grace time.Duration) {
	if e.session.driver.pool.dequeue(e) {
		e.finishStopped()
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if grace <= 0 {
		e.kill()
		return
	}
	if e.grace == nil {
		e.grace = time.AfterFunc(grace, func() {
			e.mu.Lock()
			defer e.mu.Unlock()
			e.kill()
		})
	}
}

// kill terminates the execution's worker, or prevents its start. The caller holds mu.
func (e *execution) kill() {
	if e.stopped {
		return
	}
	c, finished := e.session.driver.pool.isolate(e)
	if finished {
		return // its worker is about to report the end
	}
	e.stopped = true
	if c != nil {
		e.peak = statmBytes(strconv.Itoa(c.cmd.Process.Pid), statmResident)
		c.kill()
	}
	e.window.Open()
}

// runOn runs the execution on a worker and reports its end, unless it did not start.
func (e *execution) runOn(c *workerProcess) outcome {
	e.mu.Lock()
	sent := e.run.number != 0 // by fillPipeline
	if e.stopped && !sent {
		e.mu.Unlock()
		e.finish(e.killedExit())
		return workerAlive
	}
	e.worker, e.startTime = c, time.Now()
	if e.stopped { // before it had a worker to kill
		e.stopped = false
		e.kill()
	}
	first := !e.startedSent
	e.startedSent = true
	e.mu.Unlock()

	c.setOOMOffset(e.oomOffset)
	if !sent {
		if err := c.send(kindRun, e.run.append); err != nil {
			return e.handleSendFailure(c, err)
		}
		c.touchModule(e.run.module.digest)
	}
	e.session.driver.pool.fillPipeline(c)
	if first {
		e.session.emit(&driverpb.Event{Body: &driverpb.Event_Started{Started: &driverpb.Started{Execution: e.id}}})
	}
	share := e.session.driver.pool.spawner.startCPUShare(c.cmd.Process.Pid, e.cpuMHz)
	end, err := e.follow(c)
	stopped := e.detach()
	if err != nil {
		c.close()
	}
	share.release()
	if err != nil && sent && c.claims.take(e.run.number) {
		e.run.number = 0
		return e.handleSendFailure(c, err)
	}
	if err != nil {
		e.finish(e.crashedExit(c, stopped))
		return workerDead
	}
	c.cpuNs += end.cpuNs
	c.lastDuration = time.Duration(end.wallNs)
	e.finish(e.reportedExit(end))
	if stopped {
		return workerDead // it was killed just as the execution ended
	}
	return workerAlive
}

// handleSendFailure handles an execution that could not be sent to its worker.
func (e *execution) handleSendFailure(c *workerProcess, err error) outcome {
	stopped := e.detach()
	e.attempts++
	switch {
	case stopped:
		e.finish(e.killedExit())
	case e.attempts < maxStartAttempts && len(c.buf) <= maxFrame:
		return workerDiedEarly
	default:
		e.finish(e.rejectedExit(err))
	}
	return workerDead
}

// detach separates the execution from its worker, so that a later stop does not kill the worker. It reports
// whether the execution was stopped before.
func (e *execution) detach() (stopped bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.worker = nil
	return e.stopped
}

// follow passes logs on until the execution ends. An error means that its worker has exited.
func (e *execution) follow(c *workerProcess) (exitMessage, error) {
	for {
		k, body, err := c.frames.next()
		if err != nil {
			return exitMessage{}, err
		}
		switch k {
		case kindLog:
			if err := e.forwardLogs(c, body); err != nil {
				return exitMessage{}, err
			}
		case kindExit:
			return decodeExit(body)
		default:
			return exitMessage{}, errors.New("unexpected frame from the worker")
		}
	}
}

// forwardLogs sends the data of a log frame, together with further frames of the same stream that are already in the
// buffer: guests often write a line at a time.
func (e *execution) forwardLogs(c *workerProcess, body []byte) error {
	if len(body) == 0 {
		return errors.New("empty log frame from the worker")
	}
	stream := body[0]
	data := append(make([]byte, 0, len(body)), body[1:]...)
	for c.frames.peekLog(stream, maxLogChunk-len(data)) {
		_, more, err := c.frames.next()
		if err != nil {
			return err
		}
		data = append(data, more[1:]...)
	}
	if err := e.window.Take(e.session.ctx, int64(len(data))); err != nil {
		return nil // there is no receiver; the session terminates the execution
	}
	e.session.emit(&driverpb.Event{Body: &driverpb.Event_Log{Log: &driverpb.Log{
		Execution: e.id, Stderr: stream == logStderr, Data: data,
	}}})
	return nil
}

// finish sends the Exited, once.
func (e *execution) finish(x *driverpb.Exited) {
	e.mu.Lock()
	if e.grace != nil {
		e.grace.Stop()
	}
	e.mu.Unlock()
	x.Execution = e.id
	e.session.remove(e)
	e.session.emit(&driverpb.Event{Body: &driverpb.Event_Exited{Exited: x}})
	e.session.pending.Done()
}

// reject reports an execution that cannot start.
func (e *execution) reject(err error) { e.finish(e.rejectedExit(err)) }

// rejectAsync is reject in a goroutine, so that the reader of commands does not wait for the reader of events.
func (e *execution) rejectAsync(err error) { go e.reject(err) }

// finishStopped reports an execution that was stopped before it started.
func (e *execution) finishStopped() { go e.finish(e.killedExit()) }
