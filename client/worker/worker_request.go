package worker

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
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// workerRequest is an execution on its way to the goroutine of a process.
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

// sendRequest gives x to an idle process. s would start it as a plain task.
func (w *Worker) sendRequest(p *workerProcess, x *execution.Execution, s *driverpb.Start) {
	d, t := runState(x.Run), ensureTask(x)
	var shard *sheaf.Shard
	if x.Shard != nil {
		own, _ := x.Shard.CutBroadcasts(d.job)
		shard = &own
	}
	var mounts []*driverpb.Mount
	if d.driverState.hostPaths {
		mounts = s.Mounts
	}
	attempt := x.Attempt
	if d.spec.GetShare() {
		attempt = wire.AtHome(attempt)
	}
	item := d.task.Item(shard, mounts)
	item.WorkDir = workspaceWorkDir(d, x)
	q := &workerRequest{Request: d.task.WorkerRequest(x.Partition, attempt, x.ID, item, shard, mounts), x: x, partition: int(x.Partition),
		space: t.space, window: &t.window, first: p.handled == 0}
	q.AddEnv(s.Env, d.task.Varies)
	if dir, inPlace := d.job.Task.Config[sheaf.WorkDirArgument].(string); inPlace && d.job.Task.Worker.Out != "" {
		q.hostOut = q.Out
		if !filepath.IsAbs(q.Out) {
			q.hostOut = dir + "/" + q.Out // not cleaned: it may end with a link and a dot
		}
	}
	p.requests <- q
}

// serveRequest runs an execution in a process. After an error the process has ended, or the client shuts down.
func (w *Worker) serveRequest(p *workerProcess, q *workerRequest) error {
	log := func(stderr bool, data []byte) {
		if q.window.Take(w.ctx, int64(len(data))) == nil {
			l := &driverpb.Log{Execution: q.ID, Stderr: stderr, Data: bytes.Clone(data)}
			w.post(func() { w.handleLog(l) })
		}
	}
	begin := time.Now()
	exited := &driverpb.Exited{Execution: q.ID, ExitCode: -1, StartedUnixMs: begin.UnixMilli()}
	labelled := false
	err := p.conn.CheckIdle(func(stderr bool, data []byte) { // it belongs to no partition's result
		if !stderr && !labelled {
			labelled = true
			log(true, []byte("what a worker prints after a reply belongs to no item, so its stdout is here:\n"))
		}
		log(true, data)
	})
	if err != nil {
		err = fmt.Errorf("%w; %w", err, workerproc.ErrUnread)
	} else if startErr := w.beforeRequest(p, q); startErr != nil {
		exited.NotStarted, exited.Error = true, startErr.Error()
	} else {
		if err = p.exchange(q, log, exited); err == nil {
			exited.Trace = w.cutTrace(p, q, exited.ExitCode == 0)
		}
	}
	exited.DurationMs = time.Since(begin).Milliseconds()
	if err != nil && !w.awaitKill(p) {
		return err
	}
	moveErr := q.space.MoveOut(p.mounts)
	if err == nil && moveErr != nil {
		err = moveErr
		w.awaitKill(p)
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
	w.post(func() { w.requestEnded(p, q.x, exited, reusable) })
	return err
}

func (w *Worker) beforeRequest(p *workerProcess, q *workerRequest) error {
	if w.cfg.BeforeAttempt != nil {
		if err := w.cfg.BeforeAttempt(q.partition); err != nil {
			return err
		}
	}
	if q.first {
		if err := q.space.KeepWorkspace(w.ctx); err != nil {
			return err
		}
	}
	if q.hostOut != "" && q.hostOut == q.Out {
		if err := os.MkdirAll(filepath.Dir(q.Out), 0o777); err != nil {
			return err
		}
	}
	return q.space.MoveIn(p.mounts)
}

// exchange fills in the result of a request. An error means that the process must not get another.
func (p *workerProcess) exchange(q *workerRequest, log workerproc.LogFunc, x *driverpb.Exited) error {
	reply, err := p.conn.Exchange(q.Request, log)
	if err != nil {
		return err
	}
	x.ExitCode = reply.ExitCode
	if reply.Error != "" { // failures are shown and grouped by their last line of stderr
		log(true, []byte(strings.TrimSuffix(reply.Error, "\n")+"\n"))
	}
	if p.group != nil {
		x.PeakMemoryBytes = p.group.Peak()
		x.OutOfMemory = p.group.Events().OOMKills > p.oomKills
		if x.OutOfMemory {
			return errOutOfMemory
		}
	}
	if q.space != nil {
		for _, o := range p.slot.space.Usage(q.space).Outputs {
			err = errors.Join(err, checkClosed(o.Host, o.Host))
		}
	}
	if q.hostOut != "" {
		err = errors.Join(err, checkOutClosed(q.hostOut))
	}
	return err
}

// checkOutClosed is checkClosed for the out of a request. If that was not written, the worker has changed or added an extension.
func checkOutClosed(out string) (err error) {
	const maxSiblings = 256 // a directory that all partitions share would take ever longer
	dir, prefix := filepath.Dir(out), strings.TrimSuffix(filepath.Base(out), filepath.Ext(out))+"."
	if _, err := os.Lstat(out); err == nil {
		return checkClosed(dir, out)
	}
	if f, openErr := os.Open(dir); openErr == nil {
		defer f.Close()
		names, _ := f.Readdirnames(maxSiblings) // it may be empty
		for _, name := range names {
			if strings.HasPrefix(name, prefix) {
				err = errors.Join(err, checkClosed(dir, filepath.Join(dir, name)))
			}
		}
	}
	return err
}

// checkClosed returns an error if a file at or below a path is open for writing. It names the file relative to dir.
func checkClosed(dir, path string) error {
	if file := workerproc.FindOpenFile(path); file != "" {
		return stillOpen(strings.TrimPrefix(file, dir+"/"))
	}
	return nil
}

func stillOpen(name string) error {
	return fmt.Errorf("output file %q was still open for writing at the worker's reply: close it first", name)
}

// checkProjectClosed is checkClosed for the files that a worker has found in its workspace, before that is collected.
func checkProjectClosed(s *sandbox.Space) error {
	if file := s.FindOpenInWorkspace(workerproc.HasWriter); file != "" {
		return stillOpen(file)
	}
	return nil
}

// checkWorkspaceClosed is checkClosed for the files that were collected from a worker's workspace. The worker is still idle.
func checkWorkspaceClosed(s *sandbox.Space) (err error) {
	for _, o := range s.Outputs {
		err = errors.Join(err, checkClosed(o.Host, o.Host))
	}
	return err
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
