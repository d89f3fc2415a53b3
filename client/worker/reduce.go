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
	if base == nil || runState(base).spec == nil || runState(base).job.Reduce == nil {
		return nil
	}
	baseData := runState(base)
	job := baseData.job.Reducing()
	spec := proto.CloneOf(baseData.spec)
	spec.ImageDigest = spec.GetReduceDigest()
	s := coreSpec(spec, job)
	s.ID = execution.RunKey(id, wire.Kind_KIND_REDUCE)
	r := w.core.Run(s.ID)
	if r != nil && proto.Equal(runState(r).spec, spec) {
		return w.core.AddRun(r.Spec, false)
	}
	reprepare := r != nil && runState(r).digest != "" && spec.GetImageDigest() != "" && spec.GetImageDigest() != runState(r).digest
	r = w.core.AddRun(s, reprepare)
	d, _ := r.Data.(*runData)
	if d == nil {
		d = &runData{store: baseData.store, reduce: true}
		r.Data = d
	}
	d.spec, d.job, d.driverState = spec, job, w.driverStates[job.Task.Driver]
	d.task, d.taskErr = sandbox.Compile(id, job, 1, w.cfg.Node)
	if d.driverState == nil {
		d.taskErr = sheaf.Unavailable.Errorf("this node has no driver %q", job.Task.Driver)
	}
	w.isolate(d)
	return r
}

// mergedDir is a directory with the merged content of one output.
type mergedDir string

// Local implements stage.Source.
func (m mergedDir) Local(rel string) (string, bool) { return filepath.Join(string(m), rel), true }

// gather returns the function that writes the merged outputs of all partitions for an attempt at the reduce.
func (w *Worker) gather(x *execution.Execution) func(context.Context, string) ([]stage.Input, error) {
	m, inputs := w.newMerge(x, runState(w.core.Run(x.Run.BaseID()))), runState(x.Run).job.Inputs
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
			list = append(list, stage.Input{Name: in.Name, Mount: in.Mount, Source: mergedDir(host)})
		}
		return list, nil
	}
}
