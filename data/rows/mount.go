package rows

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// mount is an input of a from, or several that share a mount. Its entries are the selected rows of the first, and then those that only
// the next has.
type mount struct {
	inputs       []*mountInput
	columns, key []string // of the first input
	rows         []string // the key of each entry

	// A row of the stage reads the entries whose columns other have the values of its columns own.
	own, other    []int
	byValues      map[string][]int32
	hasReferences bool
	isGathered    bool
}

// mountInput is an input with the entries that it has.
type mountInput struct {
	sheaf.Input
	stage      *Stage
	partitions []int32 // of each entry, or -1
	entries    []int32 // of each partition, or -1
}

// open selects the entries, and indexes them for the rows of a job.
func (m *mount) open(job *sheaf.Job, isFirst bool) error {
	split := m.inputs[0].stage.Job.Split
	m.columns, m.key = split.StageColumns(), split.Key()
	known := map[string][]int32{} // the entries of earlier inputs, by their key
	for i, in := range m.inputs {
		if err := m.checkShared(in); err != nil {
			return err
		}
		if err := m.add(in, known); err != nil {
			return err
		}
		if i < len(m.inputs)-1 {
			known = m.index(positions(m.columns, m.key))
		}
	}
	for _, in := range m.inputs {
		in.partitions = slices.Repeat([]int32{-1}, len(m.rows))
		for partition, entry := range in.entries {
			if entry >= 0 && in.partitions[entry] >= 0 {
				return m.replicateError(in, partition, entry)
			}
			if entry >= 0 {
				in.partitions[entry] = int32(partition)
			}
		}
	}
	hadRows := slices.ContainsFunc(m.inputs, func(in *mountInput) bool { return len(in.stage.Rows) > 0 })
	if isFirst && hadRows && m.rows == nil && !job.Trial && !job.Split.AllowEmpty {
		return m.inputs[0].noRowsError()
	}
	if isFirst && job.Split.GroupBy == "" { // each row reads the entry that it comes from
		return nil
	}
	return m.prepareMatch(job)
}

// checkShared checks that an input can count as one with the first.
func (m *mount) checkShared(in *mountInput) error {
	first, key := m.inputs[0], in.stage.Job.Split.Key()
	switch {
	case !slices.Equal(slices.Sorted(slices.Values(key)), slices.Sorted(slices.Values(m.key))):
		return sheaf.Invalid.Errorf("inputs %q and %q share a mount, but the rows of one differ in %q, and those of the other in %q",
			first.Name, in.Name, m.key, key).WithField("split.from").WithHint("give each its own mount")
	case !slices.Equal(in.Where.References(), first.Where.References()):
		return sheaf.Invalid.Errorf("inputs %q and %q share a mount, but their where refers to different columns", first.Name, in.Name).
			WithField("split.from").WithHint("write the same ${row.…} in both")
	}
	return nil
}

// add adds the rows that an input selects.
func (m *mount) add(in *mountInput, known map[string][]int32) error {
	columns := in.stage.Job.Split.StageColumns()
	keeps, err := in.filter(columns)
	if err != nil {
		return err
	}
	key, from := positions(columns, m.key), positions(columns, m.columns)
	isAligned := slices.Equal(columns, m.columns)
	in.entries = slices.Repeat([]int32{-1}, len(in.stage.Rows))
	for partition, encoded := range in.stage.Rows {
		row := sheaf.RowValues(encoded)
		isKept, err := keeps(row)
		if err != nil {
			return err
		}
		if !isKept {
			continue
		}
		if len(known) > 0 {
			if in.entries[partition], err = m.findShared(in, partition, known[project(row, key)]); err != nil {
				return err
			}
		}
		if in.entries[partition] >= 0 {
			continue
		}
		if !isAligned {
			encoded = alignRow(row, from, in.Name)
		}
		in.entries[partition], m.rows = int32(len(m.rows)), append(m.rows, encoded)
	}
	return nil
}

// alignRow returns the key of a row in the columns of another input.
func alignRow(row []string, from []int, input string) string {
	values := make([]string, len(from))
	for i, c := range from {
		if values[i] = fmt.Sprintf("%sinput %q does not have it", sheaf.Mixed, input); c >= 0 {
			values[i] = row[c]
		}
	}
	return sheaf.RowKey(values)
}

// findShared returns the entry of an earlier input that is the same row as a partition, or -1. equal has those with its key.
func (m *mount) findShared(in *mountInput, partition int, equal []int32) (int32, error) {
	if len(equal) == 0 {
		return -1, nil
	}
	for _, earlier := range m.inputs[:slices.Index(m.inputs, in)] {
		if earlier.stage.Origin == in.stage.Origin && earlier.entries[partition] >= 0 {
			return earlier.entries[partition], nil
		}
	}
	if len(equal) > 1 {
		return -1, m.replicateError(in, partition, equal[0])
	}
	return equal[0], nil
}

func (m *mount) replicateError(in *mountInput, partition int, entry int32) error {
	return sheaf.Invalid.Errorf("inputs %q and %q share a mount, but row %d (%s) is there several times", m.inputs[0].Name, in.Name,
		partition+1, describe(m.columns, sheaf.RowValues(m.rows[entry]))).WithField("split.from").
		WithHint("add a column that tells these rows apart")
}

// maxShownValues limits how many values of a column an error lists.
const maxShownValues = 5

// noRowsError describes an input that selects nothing, with the values that one of its columns has.
func (in *mountInput) noRowsError() error {
	problem := fmt.Sprintf("input %q selects none of the %d rows of job %q", in.Name, len(in.stage.Rows), in.stage.Job.Name)
	for _, c := range slices.Concat(in.Where.Conditions(), in.Unless.Conditions()) {
		var values []string
		column := slices.Index(in.stage.Job.Split.StageColumns(), c.Column)
		for i := 0; i < len(in.stage.Rows) && len(values) < maxShownValues; i++ {
			value := sheaf.RowValues(in.stage.Rows[i])[column]
			if quoted := strconv.Quote(sheaf.Shorten(value, maxShownValue)); !sheaf.IsMixed(value) && !slices.Contains(values, quoted) {
				values = append(values, quoted)
			}
		}
		if len(values) == maxShownValues {
			values = append(values, "others")
		}
		problem += fmt.Sprintf(", in which %s is %s", c.Column, strings.Join(values, " or "))
	}
	return sheaf.Invalid.New(problem).WithField("split.from").
		WithHint("correct its where or unless, which compare text; or set allow_empty = true in the split")
}

// filter returns the test of an input's where and unless, without the references.
func (in *mountInput) filter(columns []string) (func(row []string) (bool, error), error) {
	where, unless := in.Where.Conditions(), in.Unless.Conditions()
	for _, c := range slices.Concat(where, unless) {
		if !slices.Contains(columns, c.Column) {
			return nil, sheaf.Invalid.Errorf("input %q selects by %q, which is no column of job %q", in.Name, c.Column, in.stage.Job.Name).
				WithField("split.from").WithHint(cmp.Or(shard.ListHint(columns), fmt.Sprintf("its columns are %.40q", columns)))
		}
	}
	// A mixed value matters only if the other columns do not decide.
	holds := func(conditions []sheaf.Condition, row []string) (all bool, err error) {
		for _, c := range conditions {
			switch value := row[slices.Index(columns, c.Column)]; {
			case sheaf.IsMixed(value):
				err = mixedError(c.Column, value)
			case c.Own == "" && value != c.Value:
				return false, nil
			}
		}
		return true, err
	}
	return func(row []string) (bool, error) {
		isKept, err := holds(where, row)
		if !isKept || unless == nil {
			return isKept, err
		}
		isDropped, dropErr := holds(unless, row)
		if isDropped {
			return false, dropErr
		}
		return true, err
	}, nil
}

// prepareMatch chooses the columns in which an entry must agree with a row of a job, and indexes the entries by them.
func (m *mount) prepareMatch(job *sheaf.Job) error {
	s := job.Split
	matched := map[string]string{} // the job's column, by that of the entries
	for _, c := range m.inputs[0].Where.References() {
		matched[c.Column], m.hasReferences = c.Own, true
	}
	for _, name := range s.Key() {
		if !m.hasReferences && (slices.Contains(m.key, name) || s.GroupBy != "" && slices.Contains(m.columns, name) &&
			!slices.Contains(s.AddedColumns(), name)) {
			matched[name] = name
		}
	}
	for _, name := range slices.Sorted(maps.Keys(matched)) {
		m.own, m.other = append(m.own, slices.Index(s.Columns(), matched[name])), append(m.other, slices.Index(m.columns, name))
		if !slices.Contains(s.Columns(), matched[name]) {
			return sheaf.Invalid.Errorf("the job has no column %q", matched[name]).WithField("split.from").WithHint(resubmitHint)
		}
	}
	m.isGathered = s.GroupBy != "" && !m.hasReferences &&
		slices.ContainsFunc(m.key, func(name string) bool { return !slices.Contains(s.GroupColumns(), name) })
	for _, encoded := range m.rows {
		if err := checkSingle(m.columns, m.other, sheaf.RowValues(encoded)); err != nil {
			return err
		}
	}
	m.byValues = m.index(m.other)
	return nil
}

func (m *mount) index(columns []int) map[string][]int32 {
	entries := map[string][]int32{}
	for entry, encoded := range m.rows {
		key := project(sheaf.RowValues(encoded), columns)
		entries[key] = append(entries[key], int32(entry))
	}
	return entries
}

// twin returns the entry that is the same partition as an entry of another mount. Only that pairs up equal rows.
func (m *mount) twin(other *mount, entry int) (int32, bool) {
	for _, theirs := range other.inputs {
		for _, ours := range m.inputs {
			if p := theirs.partitions[entry]; p >= 0 && ours.stage.Origin == theirs.stage.Origin && ours.entries[p] >= 0 {
				return ours.entries[p], true
			}
		}
	}
	return 0, false
}

func (m *mount) allowsEmpty() bool {
	return slices.ContainsFunc(m.inputs, func(in *mountInput) bool { return in.AllowEmpty })
}

// number returns the number of an entry's row upstream, from 1.
func (m *mount) number(entry int) int {
	i := slices.IndexFunc(m.inputs, func(in *mountInput) bool { return in.partitions[entry] >= 0 })
	return int(m.inputs[i].partitions[entry]) + 1
}

// appendMembers appends the atoms of some entries.
func (m *mount) appendMembers(atoms []shard.Atom, entries []int32) []shard.Atom {
	width := len(strconv.Itoa(len(entries)))
	for _, in := range m.inputs {
		var members []shard.Member
		for position, entry := range entries {
			member := shard.Member{Partition: int(in.partitions[entry])}
			if member.Partition < 0 {
				continue
			}
			if m.isGathered {
				member.Prefix = fmt.Sprintf("%0*d-", width, position+1)
			}
			if in.stage.Listed != nil {
				member.Listed = in.stage.Listed(member.Partition)
			}
			members = append(members, member)
		}
		slices.SortFunc(members, func(a, b shard.Member) int { return cmp.Compare(a.Partition, b.Partition) })
		for _, member := range members {
			atoms = append(atoms, member.Atom(&in.Input))
		}
	}
	return atoms
}
