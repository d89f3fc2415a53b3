package worker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/client/execution"

	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// addReduce adds the reduce of a run, or updates its spec. It returns nil if the run was not described or has
// no reduce. The core treats it as a run of its own, with one task. It shares the run's store, where its
// output is the partition after the run's last.
func (w *Worker) addReduce(id sheaf.RunID) *execution.Run {
	base := w.core.Run(id)
	if base == nil || dataOf(base).spec == nil || dataOf(base).job.Reduce == nil {
		return nil
	}
	of := dataOf(base)
	job := of.job.Reducing()
	spec := proto.CloneOf(of.spec)
	spec.ImageDigest = spec.GetReduceDigest()
	s := specOf(spec, job)
	s.ID = execution.RunKey(id, wire.Kind_KIND_REDUCE)
	r := w.core.Run(s.ID)
	if r != nil && proto.Equal(dataOf(r).spec, spec) {
		return w.core.AddRun(r.Spec, false)
	}
	again := r != nil && dataOf(r).digest != "" && spec.GetImageDigest() != "" && spec.GetImageDigest() != dataOf(r).digest
	r = w.core.AddRun(s, again)
	d, _ := r.Data.(*runData)
	if d == nil {
		d = &runData{store: of.store, reduce: true}
		r.Data = d
	}
	d.spec, d.job, d.engine = spec, job, w.engines[job.Task.Driver]
	d.task, d.taskErr = sandbox.Compile(id, job, 1, w.cfg.Place)
	if d.engine == nil {
		d.taskErr = sheaf.Unavailable.Errorf("this node has no driver %q", job.Task.Driver)
	}
	return r
}

// merged is a directory with the merged content of one output.
type merged string

// Local implements stage.Source.
func (m merged) Local(rel string) (string, bool) { return filepath.Join(string(m), rel), true }

// gather returns the function that writes the merged outputs of all partitions for an attempt at the reduce.
func (w *Worker) gather(x *execution.Execution) func(context.Context, string) ([]stage.Input, error) {
	m, inputs := w.newMerge(x, dataOf(w.core.Run(x.Run.Of()))), dataOf(x.Run).job.Inputs
	return func(ctx context.Context, dir string) ([]stage.Input, error) {
		if err := m.Gather(ctx, dir); err != nil {
			return nil, fmt.Errorf("gather the outputs of the partitions: %w", err)
		}
		var list []stage.Input
		for _, in := range inputs {
			host := filepath.Join(dir, "outputs", in.Name)
			if err := os.MkdirAll(host, 0o755); err != nil { // an output without files
				return nil, err
			}
			list = append(list, stage.Input{Name: in.Name, Mount: in.Mount, Source: merged(host)})
		}
		return list, nil
	}
}
