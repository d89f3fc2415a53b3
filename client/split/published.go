package split

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// publishedFilter leaves out of a listing what earlier runs of a job have published within its inputs. Otherwise each run would take
// the results of the others for data, and a trigger would start runs without end. It recognizes their directories by the
// generated IDs, anywhere in such an input: publish.to may differ from run to run.
type publishedFilter struct {
	job    string
	mounts []string // of the inputs that contain publish.to
	// enclosed, if not nil, reports whether a directory is staged as a whole, so that its listing must be complete.
	enclosed func(dir string) bool

	skipped int
	example string
}

// newPublishedFilter returns nil if the job does not publish within its inputs.
func newPublishedFilter(job *sheaf.Job, enclosed func(dir string) bool) *publishedFilter {
	if job.Publish == nil {
		return nil
	}
	f := &publishedFilter{job: job.Name, enclosed: enclosed}
	for _, in := range job.Inputs {
		if _, ok := source.TreePath(in, job.Publish.To); ok {
			f.mounts = append(f.mounts, in.Mount)
		}
	}
	if f.mounts == nil {
		return nil
	}
	return f
}

// excludes reports whether a directory of the tree is left out. It is safe for concurrent use.
func (f *publishedFilter) excludes(dir string) bool {
	parent := path.Dir(dir)
	if !sheaf.RunID(path.Base(dir)).IsGeneratedFor(f.job) {
		return false
	}
	if f.enclosed != nil && f.enclosed(parent) {
		return false
	}
	return slices.ContainsFunc(f.mounts, func(mount string) bool { return sheaf.PathWithin(parent, mount) })
}

// wrap applies the filter, which may be nil, to the arguments of a walk.
func (f *publishedFilter) wrap(descend func(string) bool, yield func([]sheaf.Entry) error) (func(string) bool, func([]sheaf.Entry) error) {
	if f == nil {
		return descend, yield
	}
	return func(dir string) bool { return descend(dir) && !f.excludes(dir) }, func(entries []sheaf.Entry) error {
		return yield(slices.DeleteFunc(entries, func(e sheaf.Entry) bool {
			excluded := e.Kind == sheaf.EntryDir && f.excludes(e.Path)
			if excluded {
				f.skipped++
				f.example = e.Path
			}
			return excluded
		}))
	}
}

// warnings reports the skipped directories.
func (f *publishedFilter) warnings() []string {
	if f == nil || f.skipped == 0 {
		return nil
	}
	return []string{fmt.Sprintf("publish.to is within an input: left out the results of earlier runs of this job, such as %q", f.example)}
}

// listForTrigger lists a selection of a job's input for its trigger. Nothing is staged, so the job's own results never count.
func listForTrigger(ctx context.Context, job, selection *sheaf.Job, sources source.Config,
	sink func(*shard.View) error) (shard.Stats, error) {
	rule, err := shard.Compile(selection)
	if err != nil {
		return shard.Stats{}, err
	}
	tree, err := source.OpenTree(selection.Inputs, sources)
	if err != nil {
		return shard.Stats{}, err
	}
	defer func() { _ = tree.Close() }()
	return listByRule(ctx, selection, rule, tree, newPublishedFilter(job, nil), sink)
}
