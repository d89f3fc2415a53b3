// Package split runs the split of a job on a client that can read its inputs. It lists the inputs, applies
// the rule, and streams the shard manifest to the servers. The seal of the manifest creates the partitions. A
// preview does the same without the servers. The listing is never held in memory. The manifest is spooled to
// a temporary file, so that an interrupted upload can resume.
package split

import (
	"context"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Rows passes the rows of a job to yield, in order. yield does not keep the slice.
type Rows func(ctx context.Context, yield func(row []string) error) error

// List lists the inputs of a job and passes its shards to sink, in order. A job without a split has as many
// shards as its count. The rows of a job come from rows, or from the job itself if rows is nil. Errors are the
// user's mistakes, with a class that says so, or errors of the source.
func List(ctx context.Context, job *sheaf.Job, rows Rows, sources source.Config, sink func(*shard.View) error) (shard.Stats, error) {
	switch {
	case job.Split == nil:
		return listCount(ctx, job, sources, sink)
	case job.Split.Columns() != nil:
		return listRows(ctx, job, rows, sources, sink)
	}
	tree, err := source.OpenTree(job.Inputs, sources)
	if err != nil {
		return shard.Stats{}, err
	}
	defer func() { _ = tree.Close() }()
	return list(ctx, job, tree, sink)
}

// list applies the split of a job to its inputs.
func list(ctx context.Context, job *sheaf.Job, tree *source.Tree, sink func(*shard.View) error) (shard.Stats, error) {
	if job.Split.Records != "" {
		return listRecords(ctx, job, tree, sink)
	}
	rule, err := shard.Compile(job)
	if err != nil {
		return shard.Stats{}, err
	}
	if job.Reuse {
		tree.Stamp = rule.Reads
	}
	s := shard.NewSplitter(rule, func(v *shard.View) error {
		if v.Index >= sheaf.MaxPartitions {
			return &sheaf.Error{Class: sheaf.TooLarge, Field: "split", Msg: "the split makes more partitions than a run may have", Limit: "10000000 partitions", Hint: "raise batch_size"}
		}
		return sink(v)
	})
	if err := walkAhead(ctx, tree, rule.Descend, s.Add); err != nil {
		return shard.Stats{}, err
	}
	return s.Finish()
}
