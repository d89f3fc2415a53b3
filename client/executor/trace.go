package executor

import (
	"slices"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/nodefiles"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// tracing decides whether the tasks of a run are traced.
type tracing struct {
	paths   *driverpb.Tracing // nil if they are not; from the last preparation
	host    string            // this machine's name if the client is transient, or else ""
	aborted []byte            // the trace of all tasks since the tracer has killed one; nil before
}

// tracedPaths returns what counts in the traces of a job's tasks, or nil if they are not traced. It runs off the loop.
func tracedPaths(job *sheaf.Job, sources source.Config, clientDir string) *driverpb.Tracing {
	if job.Task.Driver != "exec" || !job.Task.IsTraced() {
		return nil
	}
	if deps.FindsMisses(job) {
		task := nodefiles.Task{Task: &job.Task, Sources: sources}
		scope := task.Scope(clientDir)
		return &driverpb.Tracing{Reuse: true, Roots: toBytes(scope.Roots), Own: toBytes(scope.Own), Path: []byte(task.SearchPath()),
			Connections: job.Meta[sheaf.DefaultReuseMeta] != "", ByTime: job.ByTime}
	}
	if r := deps.FindRequest(job.Meta); r != nil {
		return &driverpb.Tracing{Roots: toBytes(r.Roots), Own: toBytes(slices.Concat(r.Own, listedPaths(job, clientDir))), System: r.System,
			ByTime: r.ByTime}
	}
	return nil
}

// listedPaths returns where tasks find the files that the rows of a job name. Their identities stand for them in the command's journal.
func listedPaths(job *sheaf.Job, clientDir string) []string {
	if job.Split == nil || job.Split.Listed == nil {
		return nil
	}
	paths := []string{clientDir}
	for _, in := range job.Inputs {
		paths = append(paths, in.Mount)
	}
	return paths
}

// request returns what the driver needs to trace x, or nil.
func (t *tracing) request(x *execution.Execution, clientDir string) *driverpb.Tracing {
	if t.paths == nil || t.aborted != nil {
		return nil
	}
	space := findSpace(x)
	onCopy := space != nil && space.WorkspaceDir() != ""
	if onCopy && !t.paths.Reuse {
		return &driverpb.Tracing{Copy: []byte(space.WorkspaceDir()), Own: [][]byte{[]byte(clientDir)}}
	}
	return t.paths
}

// noteExit keeps the trace of x for its record.
func (t *tracing) noteExit(x *execution.Execution, ev *driverpb.Exited) {
	if x.Kind == wire.Kind_KIND_REDUCE {
		// A reduce is never reused, so nothing that it reads matters. Without a trace, its whole run would count as untraced.
		ensureTask(x).trace = new(deps.Trace).Encode()
		return
	}
	if t.paths == nil {
		return
	}
	t.noteAbort(ev)
	if task := ensureTask(x); len(ev.GetTrace()) > 0 {
		task.trace = t.forReader(ev.GetTrace())
	} else {
		task.trace = t.aborted
	}
}

// noteNoTask gives an empty trace to an execution that has run nothing.
func (t *tracing) noteNoTask(x *execution.Execution) {
	if runState(x.Run).job.Task.IsTraced() {
		ensureTask(x).trace = new(deps.Trace).Encode()
	}
}

// forReader names this machine in a trace that another node will keep for reuse.
func (t *tracing) forReader(encoded []byte) []byte {
	if t.host == "" || !t.paths.Reuse {
		return encoded
	}
	trace, err := deps.Decode(encoded)
	if err != nil {
		return encoded
	}
	trace.Host = t.host
	return trace.Encode()
}

// noteAbort stops tracing if the tracer has killed a task or a worker.
func (t *tracing) noteAbort(ev *driverpb.Exited) {
	if cause := ev.GetTraceAbort(); cause != "" {
		t.aborted = (&deps.Trace{Gap: cause, Aborted: true}).Encode()
	}
}

func toBytes(texts []string) [][]byte {
	list := make([][]byte, len(texts))
	for i, text := range texts {
		list[i] = []byte(text)
	}
	return list
}
