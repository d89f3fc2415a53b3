package split

import (
	"context"
	"fmt"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// selectRows returns the rows of a split, up to its limit. stored has those that the servers keep, or is nil.
func selectRows(ctx context.Context, s *sheaf.Split, stored Rows, sources source.Config) (_ Rows, err error) {
	all := stored
	switch {
	case s.Sheet != nil:
		if all, err = readSheet(ctx, s, sources); err != nil {
			return nil, fmt.Errorf("read the rows: %w", err)
		}
	case stored == nil || len(s.Sweep) > 0:
		all = func(_ context.Context, yield func([]string) error) error { return shard.EachRow(s, yield) }
	}
	return func(ctx context.Context, yield func([]string) error) error {
		return shard.FirstRows(s.Limit, func(yield func([]string) error) error { return all(ctx, yield) }, yield)
	}, nil
}

// readSheet reads a table that another job has written, and returns the columns that the split names.
func readSheet(ctx context.Context, s *sheaf.Split, sources source.Config) (Rows, error) {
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
	t, err := rows.Read(ctx, s.Sheet.Source+"/"+s.Sheet.Path, f,
		rows.Options{Settings: dialect.Settings{Separator: s.Separator, Quotes: s.Quotes}, AllowEmpty: s.AllowEmpty})
	if err != nil {
		return nil, err
	}
	positions, err := t.Select(s.Sheet.Columns)
	return func(_ context.Context, yield func([]string) error) error {
		selected := make([]string, len(positions))
		for row := range t.Rows.All() {
			for i, position := range positions {
				selected[i] = row[position]
			}
			if err := yield(selected); err != nil {
				return err
			}
		}
		return nil
	}, err
}
