package split

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// samplesPerListing is how many upstream outputs are listed together.
const samplesPerListing = 256

// withParts returns a row for each match of a stage's glob in the output of each upstream row. A row without a match keeps an empty
// part, so that the later stages learn what has become of its sample.
func withParts(ctx context.Context, job *sheaf.Job, upstream rows.Sequence, sources source.Config) (rows.Sequence, error) {
	rule, err := shard.PartRule(job.Split)
	if err != nil {
		return nil, err
	}
	column := slices.Index(job.Split.Columns(), sheaf.PartColumn)
	return func(yield func(rows.Row) error) error {
		var batch []rows.Row
		number := 0
		flush := func() error {
			listings, err := listOutputs(ctx, job.FromInputs()[0], batch, sources)
			for i := 0; err == nil && i < len(batch); i++ {
				var parts []string
				parts, err = matchParts(rule, listings[i])
				for ; err == nil && len(parts) > 0; parts = parts[1:] {
					number++
					batch[i].Number, batch[i].Values[column] = number, parts[0]
					err = yield(batch[i])
				}
			}
			batch = batch[:0]
			return err
		}
		err := upstream(func(row rows.Row) error {
			batch = append(batch, rows.Row{Values: slices.Clone(row.Values), Members: slices.Clone(row.Members)})
			if len(batch) < samplesPerListing {
				return nil
			}
			return flush()
		})
		if err != nil {
			return err
		}
		return flush()
	}, nil
}

// listOutputs returns the entries of the member of each row, below [shard.PartMount].
func listOutputs(ctx context.Context, in sheaf.Input, batch []rows.Row, sources source.Config) ([][]sheaf.Entry, error) {
	var members []source.Member
	listings := make([][]sheaf.Entry, len(batch))
	for i, row := range batch {
		listings[i] = []sheaf.Entry{{Path: shard.PartMount, Kind: sheaf.EntryDir}}
		if m, _ := shard.ParseMember(row.Members[0].Tag); m.Listed != 0 {
			members = append(members, source.Member{URL: in.Source, Partition: m.Partition, Prefix: strconv.Itoa(i) + "-"})
		}
	}
	if members == nil {
		return listings, nil
	}
	err := sources.Members(members).List(ctx, source.Scope{}, func(entries []sheaf.Entry) error {
		for _, e := range entries {
			prefix, path, _ := strings.Cut(e.Path, "-")
			i, _ := strconv.Atoi(prefix) // written above
			e.Path, e.Link = shard.PartMount+"/"+path, strings.TrimPrefix(e.Link, prefix+"-")
			listings[i] = append(listings[i], e)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list input %q: %w", in.Name, err)
	}
	return listings, nil
}

// matchParts returns the paths that a rule matches, or one empty path.
func matchParts(rule *shard.Rule, entries []sheaf.Entry) (parts []string, err error) {
	s := shard.NewSplitter(rule, func(v *shard.View) error {
		part, isBelow := strings.CutPrefix(v.Atoms[0].Path, shard.PartMount+"/")
		if !isBelow {
			return sheaf.Invalid.New("the glob matches the whole output of a partition").WithField("split.glob").WithHint("leave it out")
		}
		parts = append(parts, part)
		return nil
	})
	if err = s.Add(entries); err == nil {
		_, err = s.Finish()
	}
	if parts == nil {
		parts = []string{""}
	}
	return parts, err
}
