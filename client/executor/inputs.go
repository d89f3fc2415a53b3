package executor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/merge"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// inputs holds the opened inputs of a run, for staging its executions.
type inputs struct {
	stager *stage.Stager
	whole  sheaf.Shard // the shard of a partition without a split: all inputs
	// isSingle is set if the run has one partition, so that nobody else reads its inputs.
	isSingle bool
	// fetches is a semaphore for the run's stagings that fetch remote files; nil if none does. So a
	// slow host delays only this run, and other runs can use the disk.
	fetches    chan struct{}
	prefetches chan struct{} // the same for partitions that wait; they do not delay those that have begun

	mu      sync.Mutex // locked while the sources are being opened
	closed  bool
	list    []stage.Input
	sources []source.Source
}

// ensureInputs returns the inputs of a run, and creates them at the first staging. It does not open their
// sources.
func (d *runData) ensureInputs() *inputs {
	if d.inputs != nil {
		return d.inputs
	}
	in := &inputs{
		stager: &stage.Stager{Links: !d.driver.HostPaths, ShardMount: sandbox.ShardMount, Unprivileged: d.user != 0,
			SparesChangeTimes: d.job.Reuse},
		whole:    shard.Whole(d.job.Inputs),
		isSingle: d.spec.GetPartitions() == 1,
	}
	if d.job.Split != nil && d.job.Split.Columns() == nil {
		in.stager.Stdin = d.job.Split.Stdin && !d.reduce
		in.stager.ShardFile = func(to io.Writer, s sheaf.Shard) error {
			_, err := to.Write(shard.AppendShardFile(nil, &s))
			return err
		}
	}
	if !d.reduce && hasRemoteInputs(d.job) {
		in.fetches = make(chan struct{}, loop.DiskJobs())
		in.prefetches = make(chan struct{}, maxPrefetches)
	}
	d.inputs = in
	return in
}

// bindFrom returns [stage.Stager.BindFrom] for an attempt. Without root, a mount needs a user namespace, in which some programs fail. And
// no daemon can read a mounted file. So a second attempt gets copies or links.
func (d *runData) bindFrom(attempt uint32) int64 {
	if d.spec.GetShare() {
		attempt = wire.AtHome(attempt)
	}
	t := &d.job.Task
	if !d.driver.Binds || t.Worker != nil || t.Workspace != nil || hasNestedInputs(d.job) || wire.AttemptCount(attempt) > 1 {
		return 0
	}
	return intact.LargeSize
}

func hasNestedInputs(job *sheaf.Job) bool {
	return slices.ContainsFunc(job.Inputs, func(a sheaf.Input) bool {
		return slices.ContainsFunc(job.Inputs, func(b sheaf.Input) bool { return a.Mount != b.Mount && sheaf.PathWithin(a.Mount, b.Mount) })
	})
}

// hasRemoteInputs reports whether a job has inputs that must be fetched.
func hasRemoteInputs(job *sheaf.Job) bool {
	return slices.ContainsFunc(job.Inputs, func(i sheaf.Input) bool { return i.Latest || sheaf.Origin(i.Source) != "" })
}

// readsWholeInputs reports whether each partition of a job gets all files of its inputs.
func readsWholeInputs(job *sheaf.Job) bool {
	if job.Task.Workspace != nil { // its rows name their items
		return false
	}
	return job.Split == nil || job.Split.Columns() != nil && job.Split.Listed == nil
}

// open opens the sources, once. Some call their service first, so this never runs in the loop.
func (in *inputs) open(job *sheaf.Job, from source.Config) ([]stage.Input, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.list != nil {
		return in.list, nil
	}
	if in.closed { // a partition was cancelled while it waited for its inputs
		return nil, context.Canceled
	}
	var list []stage.Input
	var sources []source.Source
	for _, i := range job.Inputs {
		src, err := source.OpenInput(i, from.For(job.Namespace))
		if err != nil {
			for _, s := range sources {
				err = errors.Join(err, s.Close())
			}
			return nil, fmt.Errorf("its inputs cannot be read: input %q: %w", i.Name, err)
		}
		if cached, ok := src.(*cache.Source); ok && !in.isSingle {
			cached.Retain = !i.Broadcast && readsWholeInputs(job) && !job.IsPerSample(i) // a broadcast is staged only once
			cached.Shared = i.Broadcast || cached.Retain
		}
		sources = append(sources, src)
		list = append(list, stage.Input{Name: i.Name, Mount: i.Mount, Source: src})
	}
	in.list, in.sources = list, sources
	return list, nil
}

// close closes the sources. No file of them is open any more.
func (in *inputs) close() {
	if in == nil {
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, s := range in.sources {
		_ = s.Close() // read-only
	}
	in.list, in.sources, in.closed = nil, nil, true
}

// gatherOutputs writes the merged outputs of all partitions to dir, and returns them as the inputs of a reduce. The tree must be closed
// even after an error.
func gatherOutputs(ctx context.Context, m *merge.Merge, wanted []sheaf.Input, dir string, bindFrom int64) (*stage.Tree, error) {
	gathered := stage.NewGathered(bindFrom)
	if err := m.Gather(ctx, dir, gathered.Supply); err != nil {
		tree, _ := gathered.Tree(dir, nil) // without inputs it cannot fail
		return tree, fmt.Errorf("gather the outputs of the partitions: %w", err)
	}
	return gathered.Tree(filepath.Join(dir, "outputs"), wanted)
}
