package rows

import (
	"errors"
	"slices"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// Row is a row of a split.
type Row struct {
	Number  int // in its table, from 1
	Values  []string
	Members []shard.Atom // in a linked stage: the upstream partitions that it reads
}

// Sequence passes rows to yield, which does not keep their slices. It can be called again.
type Sequence func(yield func(Row) error) error

// OfSplit returns the rows that a split has itself, or the combinations of its sweep.
func OfSplit(s *sheaf.Split) Sequence {
	return func(yield func(Row) error) error {
		number := 0
		return shard.EachRow(s, func(values []string) error {
			number++
			return yield(Row{Number: number, Values: values})
		})
	}
}

// Arrange returns the rows of a first job as its partitions take them: those within its limit, and those of a group together.
func Arrange(job *sheaf.Job, all Sequence) (Sequence, error) {
	all, err := Trial(job.Split, all)
	if err != nil || job.Split.GroupBy == "" {
		return all, err
	}
	_, groups, err := groupAll(job, all)
	if err != nil {
		return nil, err
	}
	return inGroups(all, groups), nil
}

// groupAll returns the key of the merged row of each group of a first job, and the group of each row.
func groupAll(job *sheaf.Job, all Sequence) (merged []string, groups []uint32, err error) {
	g := newGrouper(job)
	err = all(func(row Row) error {
		group, err := g.add(row.Number, row.Values)
		groups = append(groups, group)
		return err
	})
	single := positions(g.columns, job.SingleColumns())
	for i := 0; err == nil && single != nil && i < len(g.rows); i++ {
		err = checkSingle(g.columns, single, sheaf.RowValues(g.rows[i]))
	}
	return g.rows, groups, err
}

// inGroups sorts rows by their groups. It holds only the rows that come early, so a sorted table needs no memory.
func inGroups(all Sequence, groups []uint32) Sequence {
	var sizes []int
	for _, g := range groups {
		if int(g) == len(sizes) {
			sizes = append(sizes, 0)
		}
		sizes[g]++
	}
	return func(yield func(Row) error) error {
		early, i, current, passed := map[uint32][]Row{}, 0, uint32(0), 0
		return all(func(row Row) error {
			if i++; groups[i-1] != current {
				row.Values = slices.Clone(row.Values)
				early[groups[i-1]] = append(early[groups[i-1]], row)
				return nil
			}
			for due := []Row{row}; len(due) > 0; {
				if err := yield(due[0]); err != nil {
					return err
				}
				if due, passed = due[1:], passed+1; passed == sizes[current] {
					current, passed, due = current+1, 0, early[current+1]
					delete(early, current)
				}
			}
			return nil
		})
	}
}

// Trial returns the rows of the first samples of a split, or all if it has no limit. A sample is a row with all that are tied to it.
func Trial(s *sheaf.Split, all Sequence) (Sequence, error) {
	if s.Limit == 0 {
		return all, nil
	}
	ties := s.Ties
	if by := s.GroupColumns(); by != nil {
		ties = append(slices.Clip(ties), sheaf.Tie{Own: by, Other: by})
	}
	isTaken, last := func(int) bool { return true }, s.Limit
	if ties != nil {
		samples, err := findSamples(s.Columns(), ties, all)
		if err != nil {
			return nil, err
		}
		isTaken, last = func(i int) bool { return samples[i] < s.Limit }, len(samples)
	}
	return func(yield func(Row) error) error {
		i := 0
		err := all(func(row Row) error {
			switch i++; {
			case i > last:
				return shard.ErrEnough
			case !isTaken(i - 1):
				return nil
			}
			return yield(row)
		})
		if errors.Is(err, shard.ErrEnough) {
			return nil
		}
		return err
	}, nil
}

// findSamples returns the sample of each row. Samples are numbered in the order of their first rows.
func findSamples(columns []string, ties []sheaf.Tie, all Sequence) (samples []int, err error) {
	type sides struct{ own, other []int }
	type value struct {
		tie int
		key string
	}
	var compared []sides
	for _, t := range ties {
		c := sides{positions(columns, t.Own), positions(columns, t.Other)}
		if len(c.own) != len(c.other) || slices.Contains(c.own, -1) || slices.Contains(c.other, -1) {
			return nil, sheaf.Invalid.Errorf("the table cannot tie columns %q to %q", t.Own, t.Other).WithField("split.ties")
		}
		compared = append(compared, c)
	}
	var parents []int // a forest, in which each sample has its first row as the root
	rowsWith := map[value]sides{}
	err = all(func(row Row) error {
		for t, c := range compared {
			own, other := value{t, project(row.Values, c.own)}, value{t, project(row.Values, c.other)}
			rowsWith[own] = sides{append(rowsWith[own].own, len(parents)), rowsWith[own].other}
			rowsWith[other] = sides{rowsWith[other].own, append(rowsWith[other].other, len(parents))}
		}
		parents = append(parents, len(parents))
		return nil
	})
	root := func(i int) int {
		for parents[i] != i {
			parents[i] = parents[parents[i]]
			i = parents[i]
		}
		return i
	}
	for _, tied := range rowsWith {
		if tied.own == nil || tied.other == nil {
			continue
		}
		for _, i := range slices.Concat(tied.own, tied.other) {
			a, b := root(i), root(tied.own[0])
			parents[max(a, b)] = min(a, b)
		}
	}
	samples, count := make([]int, len(parents)), 0
	for i := range samples {
		if samples[i] = samples[root(i)]; root(i) == i {
			samples[i], count = count, count+1
		}
	}
	return samples, err
}
