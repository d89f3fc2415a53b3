package collect

import (
	"cmp"
	"context"
	"path/filepath"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// inspector does the reading for the successes of tasks in place concurrently, if that takes round trips to a server. Only the renames
// and the journal remain for Collector.ended. It also syncs what tasks on this machine have written.
type inspector struct {
	*Collector
	written func(api.Ended) string // see execution.Submission
	found   sync.Map               // of *inspection, by partition
}

// inspection is the result for one partition.
type inspection struct {
	err  error    // of a write
	ends []func() // of what was prefetched
}

// newInspector returns nil if the run needs none.
func newInspector(c *Collector, s execution.Submission) *inspector {
	w := c.in.Work
	isOnNetwork := netfs.Has(".") || netfs.Has(cmp.Or(w.Request.Output.Dir, "."))
	if w.Plan != nil && len(w.List.Files(0)) > 0 {
		isOnNetwork = isOnNetwork || netfs.Has(filepath.Dir(w.List.Files(0)[0]))
	}
	if s.Written == nil || !isOnNetwork {
		return nil
	}
	return &inspector{Collector: c, written: s.Written}
}

func (n *inspector) inspectAll(_ context.Context, batch []api.Ended) {
	var group errgroup.Group
	group.SetLimit(netfs.Concurrency)
	for _, e := range batch {
		if e.State == sheaf.PartitionSucceeded {
			group.Go(func() error {
				n.found.Store(e.Partition, n.inspect(e))
				return nil
			})
		}
	}
	_ = group.Wait() // each has its own error
}

func (n *inspector) inspect(e api.Ended) *inspection {
	w, dir, x := n.in.Work, n.in.Out.Dir, &inspection{}
	var root string
	var outputs, written []string
	if n.in.State.Trace != nil {
		written = writtenOnNetwork(resume.DecodeTrace(e))
	}
	if w.Command.UsesOut() {
		root = n.written(e)
	}
	if root != "" {
		outputs = dir.Inspect(e.Partition, root)
	}
	if w.Request.On.Local {
		for i := 0; i < len(outputs) && netfs.Has(w.Request.Output.Dir); i++ {
			written = append(written, root+"/"+outputs[i])
		}
		x.err = netfs.SyncFiles(written)
	}
	for _, name := range outputs {
		final := filepath.Join(w.Request.Output.Dir, name)
		if _, err := netfs.Lstat(dir.Path(name)); err != nil { // a file that is replaced may be edited until the last moment
			x.ends = append(x.ends, netfs.Trust(dir.Path(name)), netfs.Trust(final))
			if n.in.State.CanResume() {
				x.ends = append(x.ends, stamp.Prefetch(root+"/"+name, final))
			}
		}
	}
	for i := 0; n.in.State.CanResume() && i < len(w.Plan.Items(e.Partition)); i++ {
		for _, path := range w.List.Files(int(w.Plan.Items(e.Partition)[i])) {
			if files := stamp.StatFile(path); n.in.State.Trace == nil { // otherwise its trace has the digest
				files.Read(stamp.Stamp{}, false)
			}
			x.ends = append(x.ends, netfs.Trust(path))
		}
	}
	return x
}

// writtenOnNetwork returns the files beside {out} that a task has written there.
func writtenOnNetwork(t *deps.Trace) (paths []string) {
	for _, a := range t.Accesses {
		if a.IsWritten() && a.Stamp.Kind.IsFile() && netfs.Has(filepath.Dir(a.Path)) {
			paths = append(paths, a.Path)
		}
	}
	return paths
}

// take returns the inspection of a partition, which may be empty. Its end must follow. n may be nil.
func (n *inspector) take(partition int) inspection {
	if n != nil {
		if x, found := n.found.LoadAndDelete(partition); found {
			return *x.(*inspection)
		}
	}
	return inspection{}
}

func (x inspection) end() {
	for _, end := range x.ends {
		end()
	}
}
