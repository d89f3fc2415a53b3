// Package split runs the split of a job on a client that can read its inputs. It lists the inputs, applies
// the rule, and streams the shard manifest to the servers. The seal of the manifest creates the partitions. A
// preview does the same without the servers. The listing is never held in memory. The manifest is spooled to
// a temporary file, so that an interrupted upload can resume.
package split

import (
	"context"
	"errors"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Rows passes the rows of a job to yield, in order. yield does not keep the slices.
type Rows func(ctx context.Context, yield func(rows.Row) error) error

// List lists the inputs of a job and passes its shards to sink, in order. A job without a split has as many
// shards as its count. The rows of a job come from rows, or from the job itself if rows is nil. Errors are user errors, with their class,
// or errors of the source.
func List(ctx context.Context, job *sheaf.Job, rows Rows, sources source.Config, sink func(*shard.View) error) (shard.Stats, error) {
	if job.ByTime {
		sources.Stamping.NoVersions, sources.Stamping.NoOldStamps = true, true
	}
	sources, warnings := sources.BeginListing()
	stats, err := listLimited(ctx, job.DetachSheet(), rows, sources, sink)
	stats.Warnings = append(stats.Warnings, warnings()...)
	return stats, err
}

// listLimited ends the listing at the limit of the split.
func listLimited(ctx context.Context, job *sheaf.Job, rows Rows, sources source.Config, sink func(*shard.View) error) (shard.Stats, error) {
	if err := source.CheckInputs(ctx, job, sources); err != nil {
		return shard.Stats{}, err
	}
	if job.Split == nil || job.Split.Limit == 0 || job.Split.HasRows() {
		return listChecked(ctx, job, rows, sources, sink)
	}
	var first shard.Stats
	all, err := listChecked(ctx, job, rows, sources, func(v *shard.View) error {
		if v.Index >= job.Split.Limit {
			return shard.ErrEnough
		}
		first.Add(v)
		return sink(v)
	})
	if errors.Is(err, shard.ErrEnough) {
		return first, nil
	}
	return all, err
}

// listChecked is List for inputs that have passed their check.
func listChecked(ctx context.Context, job *sheaf.Job, rows Rows, sources source.Config, sink func(*shard.View) error) (shard.Stats, error) {
	switch {
	case len(job.Broadcasts()) > 0:
		return listWithBroadcasts(ctx, job, rows, sources, sink)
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
	return listByRule(ctx, job, rule, tree, newPublishedFilter(job, rule.Encloses), sink)
}

// listByRule applies a job's compiled split to the entries of its inputs that pass a filter, which may be nil.
func listByRule(
	ctx context.Context, job *sheaf.Job, rule *shard.Rule, tree *source.Tree, filter *publishedFilter, sink func(*shard.View) error,
) (shard.Stats, error) {
	if job.Reuse {
		tree.Stamp = rule.Reads
	}
	s := shard.NewSplitter(rule, func(v *shard.View) error {
		if v.Index >= sheaf.MaxPartitions {
			return tooManyPartitions("raise batch_size")
		}
		return sink(v)
	})
	if filter == nil { // it looks for the markers of published results
		tree.Prefix = rule.Prefix
	}
	tree.Needs, tree.TakesAnyway = rule.Needs, rule.TakesAnyway
	descend, yield := filter.wrap(rule.Descend, checkJournals(ctx, tree, rule.Reads, s.Add))
	if err := walkAhead(ctx, tree, descend, yield); err != nil {
		return shard.Stats{}, err
	}
	stats, err := s.Finish()
	stats.Warnings = append(stats.Warnings, filter.warnings()...)
	return stats, err
}

func tooManyPartitions(hint string) error {
	return sheaf.TooLarge.New("the split makes more partitions than a run may have").WithField("split").
		WithLimitf("%d partitions", sheaf.MaxPartitions).WithHint(hint)
}
