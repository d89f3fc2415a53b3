package split

import (
	"context"
	"fmt"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// selectRows returns the rows of a job in the order of its partitions, up to its limit. stored has those that the servers keep, or is nil.
func selectRows(ctx context.Context, job *sheaf.Job, stored Rows, sources source.Config) (all rows.Sequence, err error) {
	s := job.Split
	all = func(yield func(rows.Row) error) error { return stored(ctx, yield) }
	switch {
	case job.IsDownstream() && stored == nil:
		return nil, sheaf.Invalid.New("the rows of this job are those of an earlier one").WithField("split.from").
			WithHint("run that one first")
	case job.IsDownstream() && s.Glob != "":
		return withParts(ctx, job, checkRows(ctx, s, all), sources)
	case job.IsDownstream():
		return checkRows(ctx, s, all), nil
	case s.Sheet != nil:
		if all, err = readSheet(ctx, job, sources); err != nil {
			return nil, fmt.Errorf("read the rows: %w", err)
		}
	case stored == nil || len(s.Sweep) > 0:
		all = rows.OfSplit(s)
	}
	return rows.Arrange(job, checkRows(ctx, s, all))
}

// checkRows ends a sequence at a row that does not fit the split, and when ctx is done.
func checkRows(ctx context.Context, s *sheaf.Split, all rows.Sequence) rows.Sequence {
	columns := len(s.Columns())
	return func(yield func(rows.Row) error) error {
		return all(func(row rows.Row) error {
			if len(row.Values) != columns {
				return sheaf.Invalid.Errorf("row %d has %d values, and the table has %d columns", row.Number, len(row.Values), columns).
					WithField("split.rows")
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			return yield(row)
		})
	}
}

// readSheet reads a table that another job has written, and returns the columns that the split names.
func readSheet(ctx context.Context, job *sheaf.Job, sources source.Config) (rows.Sequence, error) {
	s := job.Split
	src, err := source.Open(s.Sheet.Source, sources)
	if err != nil {
		return nil, err
	}
	defer func() { _ = src.Close() }() // read-only
	f, err := src.Open(ctx, s.Sheet.Path, "")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Sheet.Source, err)
	}
	defer func() { _ = f.Close() }() // read-only
	t, err := rows.ReadSheet(ctx, s.Sheet.Source+"/"+s.Sheet.Path, f, job, s.Sheet.Columns)
	if err != nil {
		return nil, err
	}
	positions, err := t.Select(s.Sheet.Columns)
	return func(yield func(rows.Row) error) error {
		selected, number := make([]string, len(positions)), 0
		for row := range t.Rows.All() {
			for i, position := range positions {
				selected[i] = row[position]
			}
			number++
			if err := yield(rows.Row{Number: number, Values: selected}); err != nil {
				return err
			}
		}
		return nil
	}, err
}
