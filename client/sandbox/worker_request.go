package sandbox

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/client/workerproc"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
)

// WorkerKey returns a value that is equal for the runs that may use each other's workers, or "" if the job has none. A worker keeps what
// it has loaded, which may have changed by the next run. So only the runs of one command share workers.
func WorkerKey(run sheaf.RunID, job *sheaf.Job) string {
	if job.Task.Worker == nil {
		return ""
	}
	meta, _ := json.Marshal(job.Meta) // strings
	return fmt.Sprintf("%s %x %s", PoolKey(job), sha256.Sum256(meta), cmp.Or(job.Meta[localexec.InvocationMeta], string(run)))
}

// requestTemplate is the compiled worker block of a job.
type requestTemplate struct {
	job     *sheaf.Job
	items   []template
	columns []string // the names of row
	row     []template
	out     *template       // nil if it is the first output
	varying map[string]bool // names of the variables that differ between partitions or runs
}

func (t *Task) compileWorker(job *sheaf.Job, refs *resolver) (err error) {
	w := job.Task.Worker
	if w == nil {
		return nil
	}
	compile := func(s string) template {
		c, compileErr := refs.compile(s)
		if compileErr != nil {
			err = fmt.Errorf("worker of task %q: %w", job.Task.Name, compileErr)
		}
		return c
	}
	r := &requestTemplate{job: job, varying: map[string]bool{"SHEAF_JOB_ID": true, "SHEAF_PARTITION_COUNT": true,
		"BACALHAU_JOB_ID": true, "BACALHAU_PARTITION_COUNT": true}}
	for i, constant := range t.constantEnv {
		if constant == "" {
			name, _, _ := strings.Cut(t.env[i].parts[0].text, "=")
			r.varying[name] = true
		}
	}
	for _, s := range w.Items {
		r.items = append(r.items, compile(s))
	}
	r.columns = slices.Sorted(maps.Keys(w.Row))
	for _, name := range r.columns {
		r.row = append(r.row, compile(w.Row[name]))
	}
	if w.Items == nil && w.Row == nil {
		r.columns = refs.columns
		for i := range r.columns {
			r.row = append(r.row, template{parts: []part{{ref: refColumn, column: i, repeats: true}}})
		}
		r.items = r.row
	}
	if w.Out != "" {
		r.out = new(compile(w.Out))
	}
	t.request = r
	return err
}

// Varies reports whether a variable, as NAME=value, belongs in a worker's requests and not in its environment.
func (t *Task) Varies(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return t.request.varying[name]
}

// WorkerRequest returns the request for an execution. shard is without the broadcast inputs, and may be nil. item and mounts are those
// of Item.
func (t *Task) WorkerRequest(partition, attempt uint32, id string, item Item, shard *sheaf.Shard,
	mounts []*driverpb.Mount) *workerproc.Request {
	r := t.request
	q := &workerproc.Request{ID: id}
	v := new(t.values(partition, attempt, id, item))
	expand := func(c template) string { return string(c.appendTo(nil, v)) }
	for i := range max(len(v.item.all), 1) {
		if len(v.item.all) > 0 {
			v.current = &v.item.all[i]
		}
		for _, c := range r.items {
			if i == 0 || slices.ContainsFunc(c.parts, func(p part) bool { return p.repeats }) {
				q.Items = append(q.Items, expand(c))
			}
		}
		q.Row = make([]workerproc.Field, len(r.row))
		for k, c := range r.row {
			q.Row[k] = workerproc.Field{Name: r.columns[k], Value: expand(c)}
		}
		if t.hasMixed && r.job.Task.Worker.Items == nil && r.job.Task.Worker.Row == nil {
			q.Row = slices.DeleteFunc(q.Row, func(f workerproc.Field) bool { return sheaf.IsMixed(f.Value) })
			q.Items = slices.DeleteFunc(q.Items, sheaf.IsMixed)
		}
		if t.batched && len(r.row) > 0 {
			q.Rows = append(q.Rows, q.Row)
		}
	}
	v.current = nil
	itemsAreFiles := r.job.Split != nil && t.columns == 0
	if r.items == nil && shard != nil && itemsAreFiles {
		for _, a := range shard.Atoms() {
			q.Items = append(q.Items, hostPath(a.Path, mounts))
		}
	}
	for _, in := range r.job.Inputs {
		if inWorkspace(t.workspace, in.Name) {
			continue
		}
		q.Inputs = append(q.Inputs, workerproc.Field{Name: in.Name, Value: hostPath(in.Mount, mounts)})
	}
	for _, out := range r.job.Outputs {
		q.Outputs = append(q.Outputs, workerproc.Field{Name: out.Name, Value: hostPath(out.Path, mounts)})
	}
	if r.out != nil {
		q.Out = expand(*r.out)
	} else if len(q.Outputs) > 0 {
		q.Out = q.Outputs[0].Value
	}
	return q
}
