package split

import (
	"context"
	"slices"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// listCount emits the shards of a job without a split: all inputs each.
func listCount(ctx context.Context, job *sheaf.Job, sources source.Config, sink func(*shard.View) error) (shard.Stats, error) {
	stats, v, err := wholeShard(ctx, job, sources)
	if err != nil {
		return shard.Stats{}, err
	}
	for i := range job.Count {
		if err := ctx.Err(); err != nil {
			return shard.Stats{}, err
		}
		v.Index = i
		if err := sink(v); err != nil {
			return shard.Stats{}, err
		}
	}
	return wholeStats(stats, v, job.Count), nil
}

// listRows emits a shard for each row or batch of rows, with all inputs or with the files that the rows name.
func listRows(ctx context.Context, job *sheaf.Job, stored Rows, sources source.Config, sink func(*shard.View) error) (shard.Stats, error) {
	selected, err := selectRows(ctx, job, stored, sources)
	if err != nil {
		return shard.Stats{}, err
	}
	common := *job
	common.Inputs = slices.DeleteFunc(slices.Clone(job.Inputs), job.IsPerSample)
	stats, v, err := wholeShard(ctx, &common, sources)
	if err != nil {
		return shard.Stats{}, err
	}
	if v.Atoms = append(v.Atoms, upstreamAtoms(job)...); len(v.Atoms) == 0 {
		v.Atoms = placeholderAtoms()
	}
	n := 0
	batches := newRowBatcher(job, v, sink)
	if batches.samples, err = listSampleFiles(ctx, job, selected, sources); err != nil {
		return shard.Stats{}, err
	}
	err = selected(func(row rows.Row) error {
		key := sheaf.RowKey(row.Values)
		if len(key) > sheaf.MaxRowKey {
			return sheaf.TooLarge.Errorf("row %d is %d bytes long", row.Number, len(key)).WithField("split.rows").
				WithLimitf("%d bytes", sheaf.MaxRowKey).WithHint("put long values into files, and their names into the row")
		}
		n++
		if n > sheaf.MaxPartitions {
			return tooManyPartitions("divide the rows among several runs")
		}
		return batches.add(row, key)
	})
	if err == nil {
		err = batches.flush()
	}
	if err != nil {
		return shard.Stats{}, err
	}
	if n == 0 && !job.Split.AllowEmpty && !job.IsDownstream() {
		return shard.Stats{}, sheaf.Invalid.New("the table has no rows").WithField("split.rows").
			WithHint("add one, or set allow_empty = true")
	}
	if job.Split.Listed != nil {
		return batches.stats, nil
	}
	if batches.samples != nil {
		batches.stats.Listed, batches.stats.Warnings = stats.Listed+batches.samples.listed, stats.Warnings
		return batches.stats, nil
	}
	return wholeStats(stats, v, batches.stats.Partitions), nil
}

// wholeShard returns the shard of a partition that reads all inputs. It lists them only if the job may reuse results,
// to compare them with those of an earlier run.
func wholeShard(ctx context.Context, job *sheaf.Job, sources source.Config) (stats shard.Stats, v *shard.View, err error) {
	v = &shard.View{}
	switch {
	case job.Reuse && len(job.Inputs) == 0:
		v.Atoms = placeholderAtoms()
	case job.Reuse:
		stats, v.Atoms, err = listWholeInputs(ctx, job, sources)
		if err != nil {
			return shard.Stats{}, nil, err
		}
	default:
		for _, d := range shard.Whole(job.Inputs).Data {
			for _, a := range d.Atoms {
				v.Atoms = append(v.Atoms, shard.Atom{Path: a.Path, Input: a.Input, Dir: a.Dir})
			}
		}
	}
	for _, a := range v.Atoms {
		v.Bytes += a.Size
	}
	return stats, v, nil
}

// placeholderAtoms returns the atom of a shard without inputs: a manifest has no shards without atoms.
func placeholderAtoms() []shard.Atom {
	return []shard.Atom{{Path: "/", Dir: true, Tag: shard.EmptyIdentity}}
}

// wholeStats completes the totals of n equal shards.
func wholeStats(stats shard.Stats, v *shard.View, n int) shard.Stats {
	stats.Partitions, stats.Atoms = n, int64(len(v.Atoms))*int64(n)
	stats.Smallest, stats.Largest = v.Bytes, v.Bytes
	return stats
}

// listWholeInputs lists the inputs of a job and returns each as one atom with its identity.
func listWholeInputs(ctx context.Context, job *sheaf.Job, sources source.Config) (stats shard.Stats, atoms []shard.Atom, err error) {
	tree, err := source.OpenTree(job.Inputs, sources)
	if err != nil {
		return stats, nil, err
	}
	defer func() { _ = tree.Close() }()
	tree.SkipClosed = true // a task that needs such a directory gets the error itself
	for _, in := range job.Inputs {
		singleJob := *job
		singleJob.Split = &sheaf.Split{BasePath: in.Mount, Glob: "/", BatchSize: 1}
		rule, err := shard.Compile(&singleJob)
		if err != nil {
			return stats, nil, err
		}
		rule.IgnoreOtherInputs()
		s, err := listByRule(ctx, &singleJob, rule, tree, newPublishedFilter(&singleJob, rule.Encloses), func(v *shard.View) error {
			atoms = append(atoms, v.Atoms...)
			return nil
		})
		if err != nil {
			return stats, nil, err
		}
		stats.Listed += s.Listed
		stats.Bytes += s.Bytes
		stats.Warnings = append(stats.Warnings, s.Warnings...)
	}
	return stats, atoms, nil
}
