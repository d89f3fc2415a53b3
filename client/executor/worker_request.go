package executor

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/workerproc"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// workerRequest is an execution on its way to a [workerConversation].
type workerRequest struct {
	*workerproc.Request
	x         *execution.Execution // owned by the loop
	partition int
	space     *sandbox.Space // may be nil
	hostOut   string         // the path of Out on the host, if the task runs in place
	window    *drivers.Window
	first     bool // of its process
}

// errOutOfMemory means that a process of a worker was killed, although the worker has replied.
var errOutOfMemory = errors.New("out of memory")

// newWorkerRequest returns the request for x. plain would start it as a plain task.
func newWorkerRequest(x *execution.Execution, plain *driverpb.Start, first bool) *workerRequest {
	d, t := runState(x.Run), ensureTask(x)
	var shard *sheaf.Shard
	if x.Shard != nil {
		own, _ := x.Shard.CutBroadcasts(d.job)
		shard = &own
	}
	var mounts []*driverpb.Mount
	if d.driver.HostPaths {
		mounts = plain.Mounts
	}
	item := d.task.Item(shard, mounts)
	item.WorkDir = workspaceWorkDir(x)
	q := &workerRequest{
		Request: d.task.WorkerRequest(x.Partition, visibleAttempt(x), x.ID, item, shard, mounts),
		x:       x, partition: int(x.Partition), space: t.space, window: &t.log.window, first: first,
	}
	q.AddEnv(plain.Env, d.task.Varies)
	dir, inPlace := d.job.Task.Config[sheaf.WorkDirArgument].(string)
	if inPlace && d.job.Task.Worker.Out != "" {
		q.hostOut = q.Out
		if !filepath.IsAbs(q.Out) {
			q.hostOut = dir + "/" + q.Out // not cleaned: it may end with a link and a dot
		}
	}
	return q
}

// serveRequest runs an execution in the process. After an error the process has ended, or the client shuts down.
func (c *workerConversation) serveRequest(q *workerRequest) error {
	p := c.process
	log := func(stderr bool, data []byte) {
		if q.window.Take(c.loop.Context(), int64(len(data))) == nil {
			m := &driverpb.Log{Execution: q.ID, Stderr: stderr, Data: bytes.Clone(data)}
			c.loop.Post(func() { c.pool.logs.handle(m) })
		}
	}
	begin := time.Now()
	exited := &driverpb.Exited{Execution: q.ID, ExitCode: -1, StartedUnixMs: begin.UnixMilli()}
	err := c.attempt(q, log, exited)
	exited.DurationMs = time.Since(begin).Milliseconds()
	if err != nil && !c.killAndWait() {
		return err
	}
	moveErr := q.space.MoveOut(p.mounts)
	if err == nil && moveErr != nil {
		err = moveErr
		c.killAndWait()
	}
	switch {
	case errors.Is(err, workerproc.ErrUnread) && moveErr == nil:
		exited = nil
	case errors.Is(err, workerproc.ErrExited):
		copyExit(exited, p.exited)
		if exited.ExitCode == 0 { // an earlier line of stderr would appear as the cause
			log(true, []byte("the worker's exit code was 0\n"))
		}
	case err != nil && !errors.Is(err, errOutOfMemory):
		exited.ExitCode, exited.Error = -1, "its worker was killed"
		log(true, []byte(err.Error()+"\n"))
	}
	reusable := err == nil
	c.loop.Post(func() { c.pool.requestEnded(p, q.x, exited, reusable) })
	return err
}

// attempt fills in the result of a request. An error means that the process must not get another.
func (c *workerConversation) attempt(q *workerRequest, log workerproc.LogFunc, exited *driverpb.Exited) error {
	labelled := false
	err := c.process.conn.CheckIdle(func(stderr bool, data []byte) { // it belongs to no partition's result
		if !stderr && !labelled {
			labelled = true
			log(true, []byte("what a worker prints after a reply belongs to no item, so its stdout is here:\n"))
		}
		log(true, data)
	})
	if err != nil {
		return fmt.Errorf("%w; %w", err, workerproc.ErrUnread)
	}
	if err := c.prepare(q); err != nil {
		exited.NotStarted, exited.Error = true, err.Error()
		return nil
	}
	if err := c.exchange(q, log, exited); err != nil {
		return err
	}
	exited.Trace = c.cutTrace(q, exited.ExitCode == 0)
	return nil
}

// prepare moves the files of a request to where the process sees them.
func (c *workerConversation) prepare(q *workerRequest) error {
	if before := c.pool.cfg.BeforeAttempt; before != nil {
		if err := before(q.partition); err != nil {
			return err
		}
	}
	if q.first {
		if err := q.space.KeepWorkspace(c.loop.Context()); err != nil {
			return err
		}
	}
	if q.hostOut != "" && q.hostOut == q.Out {
		if err := os.MkdirAll(filepath.Dir(q.Out), 0o777); err != nil {
			return err
		}
	}
	return q.space.MoveIn(c.process.mounts)
}

// exchange sends a request, and checks the state in which the process is after its reply.
func (c *workerConversation) exchange(q *workerRequest, log workerproc.LogFunc, exited *driverpb.Exited) error {
	reply, err := c.process.conn.Exchange(q.Request, log)
	if err != nil {
		return err
	}
	exited.ExitCode = reply.ExitCode
	if reply.Error != "" { // failures are shown and grouped by their last line of stderr
		log(true, []byte(strings.TrimSuffix(reply.Error, "\n")+"\n"))
	}
	if c.group != nil {
		exited.PeakMemoryBytes = c.group.Peak()
		exited.OutOfMemory = c.group.Events().OOMKills > c.oomKills
		if exited.OutOfMemory {
			return errOutOfMemory
		}
	}
	if q.space != nil {
		err = checkOutputsClosed(c.process.slot.space.Usage(q.space).Outputs)
	}
	if q.hostOut != "" {
		err = errors.Join(err, checkOutClosed(q.hostOut))
	}
	return err
}

// cutTrace returns the trace of the request that the process has just replied to, or nil.
func (c *workerConversation) cutTrace(q *workerRequest, succeeded bool) []byte {
	p := c.process
	if p.start.Tracing == nil {
		return nil
	}
	cut := &driverpb.Cut{Execution: p.start.Execution, Items: toBytes(q.Items), Succeeded: succeeded}
	for _, row := range append(q.Rows, q.Row) {
		for _, field := range row {
			cut.Items = append(cut.Items, []byte(field.Value))
		}
	}
	p.driver.Send(&driverpb.Command{Body: &driverpb.Command_Cut{Cut: cut}})
	select {
	case trace := <-p.traces:
		return trace
	case <-p.gone:
		return p.exited.GetTrace()
	case <-c.loop.Context().Done():
		return nil
	}
}

// copyExit gives an execution the cause of its worker's exit.
func copyExit(x, process *driverpb.Exited) {
	x.ExitCode, x.Signal, x.OutOfMemory, x.OutOfPids = process.ExitCode, process.Signal, process.OutOfMemory, process.OutOfPids
	x.Trace, x.TraceAbort = process.Trace, process.TraceAbort
	x.PeakMemoryBytes, x.Error = process.PeakMemoryBytes, process.Error
	if x.ExitCode == 0 {
		x.Error = "its worker exited before its reply"
	}
}
