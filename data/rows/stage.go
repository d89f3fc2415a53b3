package rows

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// Stage has a row for each partition of a job.
type Stage struct {
	Job  *sheaf.Job
	Rows []string // their keys, with the values of [sheaf.Split.StageColumns]
	// Origin is equal in the stages that have the same partitions.
	Origin string
	// Listed, unless it is nil, returns [shard.Member.Listed] for a partition.
	Listed func(partition int) uint64
}

// FirstStage returns the rows of a first job that has its table or a sweep.
func FirstStage(job *sheaf.Job) (*Stage, error) {
	if job.Split.GroupBy == "" {
		keys, err := TrialKeys(job.Split)
		return &Stage{Job: job, Origin: job.Name, Rows: keys}, err
	}
	trial, err := Trial(job.Split, OfSplit(job.Split))
	if err != nil {
		return nil, err
	}
	groups, _, err := groupAll(job, trial)
	return &Stage{Job: job, Origin: job.Name, Rows: groups}, err
}

// TrialKeys returns the key of each row that a split has itself, within its limit.
func TrialKeys(s *sheaf.Split) (keys []string, err error) {
	trial, err := Trial(s, OfSplit(s))
	if err != nil {
		return nil, err
	}
	err = trial(func(row Row) error {
		keys = append(keys, sheaf.RowKey(row.Values))
		return nil
	})
	return keys, err
}

// NearMiss returns a warning if a row of the stage differs from a value in the where or unless of an input only in letter case or in
// spaces around it. It returns "" otherwise.
func (s *Stage) NearMiss(in sheaf.Input) string {
	for _, c := range slices.Concat(in.Where.Conditions(), in.Unless.Conditions()) {
		column := slices.Index(s.Job.Split.StageColumns(), c.Column)
		for i := 0; c.Own == "" && column >= 0 && i < len(s.Rows); i++ {
			if value := sheaf.RowValues(s.Rows[i])[column]; value != c.Value && strings.EqualFold(strings.TrimSpace(value), c.Value) {
				return fmt.Sprintf("input %q selects rows of job %q by %q, but row %d has %q in column %q\n"+
					"if that is the same, spell it in the same way", in.Name, s.Job.Name, c.Value, i+1, value, c.Column)
			}
		}
	}
	return ""
}

// UniqueColumn returns the first column in which all rows differ, or else the first.
func (s *Stage) UniqueColumn() string {
	columns := s.Job.Split.StageColumns()
	for c, name := range columns {
		seen := map[string]bool{}
		repeats := func(row string) bool {
			value := sheaf.RowValues(row)[c]
			defer func() { seen[value] = true }()
			return seen[value]
		}
		if !slices.ContainsFunc(s.Rows, repeats) {
			return name
		}
	}
	return columns[0]
}

// Derive passes the rows of a downstream job to yield, with the members that each reads if the job is linked. upstream has a stage for
// each of [sheaf.Job.FromInputs]; unless the job is linked, only that of the first in from counts. Without rows in those, it still
// checks the names of columns. The split applies a glob later, so each of these rows stands for all matches.
func Derive(job *sheaf.Job, upstream []*Stage, yield func(Row) error) error {
	d := &derivation{job: job, columns: job.Split.Columns(), yield: yield}
	d.single = positions(d.columns, job.SingleColumns())
	if err := d.openMounts(upstream); err != nil {
		return err
	}
	if job.Split.GroupBy == "" {
		return d.eachSwept(d.emit)
	}
	g := newGrouper(job)
	err := d.eachSwept(func(entry int, row []string) error {
		_, err := g.add(d.mounts[0].number(entry), row)
		return err
	})
	for i := 0; err == nil && i < len(g.rows); i++ {
		err = d.emit(-1, sheaf.RowValues(g.rows[i]))
	}
	return err
}

// maxMembers bounds the time for which the servers decode the links of a stage, and apply nothing else.
const maxMembers = 2 * sheaf.MaxPartitions

// derivation is one call of Derive.
type derivation struct {
	job     *sheaf.Job
	columns []string
	single  []int
	mounts  []*mount // in the order of from
	yield   func(Row) error
	last    Row
	order   map[string]int // of the inputs in the job
	members int            // of all rows so far
}

func (d *derivation) openMounts(upstream []*Stage) error {
	inputs := d.job.FromInputs()
	d.order = map[string]int{}
	for i, in := range inputs {
		d.order[in.Name] = i
	}
	names := d.job.Split.From.Inputs
	if !d.job.IsLinked() { // all have the same partitions
		names = names[:1]
	}
	for _, name := range names {
		i := d.order[name]
		m := slices.IndexFunc(d.mounts, func(m *mount) bool { return m.inputs[0].Mount == inputs[i].Mount })
		if m < 0 {
			m, d.mounts = len(d.mounts), append(d.mounts, &mount{})
		}
		d.mounts[m].inputs = append(d.mounts[m].inputs, &mountInput{Input: inputs[i], stage: upstream[i]})
	}
	for i, m := range d.mounts {
		if err := m.open(d.job, i == 0); err != nil {
			return err
		}
	}
	return nil
}

// eachSwept passes on each row of the first mount, once for each combination of the sweep.
func (d *derivation) eachSwept(yield func(entry int, row []string) error) error {
	first, s := d.mounts[0], d.job.Split
	added := s.AddedColumns()
	from, addedAt := positions(first.columns, d.columns), positions(d.columns, added)
	for i, name := range d.columns {
		switch isAdded := slices.Contains(added, name); {
		case isAdded && slices.Contains(first.key, name):
			return sheaf.Invalid.Errorf("the split adds the column %q, which the rows of input %q have already", name,
				first.inputs[0].Name).WithField("split").WithHint("rename one of them, or gather these rows in a stage before this one")
		case !isAdded && from[i] < 0:
			return sheaf.Invalid.Errorf("job %q has no column %q", first.inputs[0].stage.Job.Name, name).WithField("split.from").
				WithHint(resubmitHint)
		}
	}
	sweep, err := shard.NewSweep(s.Sweep)
	switch {
	case err != nil:
		return err
	case slices.Contains(addedAt, -1):
		return sheaf.Invalid.Errorf("the job does not have its columns %q", added).WithField("split.from").WithHint(resubmitHint)
	case len(first.rows) > sheaf.MaxPartitions/sweep.Len():
		return sheaf.TooLarge.Errorf("the sweep makes too many rows: %d × %d", len(first.rows), sweep.Len()).WithField("split.sweep").
			WithLimitf("%d partitions", sheaf.MaxPartitions).WithHint("sweep fewer values")
	}
	row := make([]string, len(d.columns))
	for entry := 0; err == nil && entry < len(first.rows); entry++ {
		values := sheaf.RowValues(first.rows[entry])
		for i, c := range from {
			if row[i] = ""; !slices.Contains(addedAt, i) {
				row[i] = values[c]
			}
		}
		err = sweep.Each(func(swept []string) error {
			for i, value := range swept {
				row[addedAt[i]] = value
			}
			return yield(entry, row)
		})
	}
	return err
}

const resubmitHint = "submit the file with all stages"

// emit passes on a row, which is an entry of the first mount, or a group if entry is -1.
func (d *derivation) emit(entry int, row []string) error {
	d.last = Row{Number: d.last.Number + 1, Values: row, Members: d.last.Members[:0]}
	err := checkSingle(d.columns, d.single, row)
	for i := 0; err == nil && i < len(d.mounts) && d.job.IsLinked(); i++ {
		entries := []int32{int32(entry)}
		if i > 0 || entry < 0 {
			entries, err = d.match(d.mounts[i], entry, row)
		}
		d.last.Members = d.mounts[i].appendMembers(d.last.Members, entries)
	}
	if err != nil {
		return err
	}
	if d.members += len(d.last.Members); d.members > maxMembers {
		return sheaf.TooLarge.New("the tasks of the stage read too many upstream partitions in all").WithField("split.from").
			WithLimitf("%d", maxMembers).WithHint("gather those that many tasks read in a stage before this one")
	}
	// The log compares the outputs in this order, and only the fingerprint says which input has which.
	slices.SortStableFunc(d.last.Members, func(a, b shard.Atom) int { return cmp.Compare(d.order[a.Input], d.order[b.Input]) })
	return d.yield(d.last)
}

// match returns the entries of a mount that a row reads.
func (d *derivation) match(m *mount, entry int, row []string) ([]int32, error) {
	if err := checkSingle(d.columns, m.own, row); err != nil {
		return nil, err
	}
	entries := m.byValues[project(row, m.own)]
	if len(entries) > 1 && entry >= 0 && !m.hasReferences {
		if twin, ok := m.twin(d.mounts[0], entry); ok {
			return []int32{twin}, nil
		}
	}
	if m.isGathered && len(entries) > 0 || len(entries) == 1 || len(entries) == 0 && m.allowsEmpty() {
		return entries, nil
	}
	return nil, d.matchError(m, entry, row, entries)
}

func (d *derivation) matchError(m *mount, entry int, row []string, entries []int32) error {
	reader, name := "group", m.inputs[0].Name
	if entry >= 0 {
		reader = "row " + strconv.Itoa(d.mounts[0].number(entry))
	}
	reader = fmt.Sprintf("%s (%s)", reader, describe(d.columns, row))
	var wanted sheaf.NamedValues
	for _, c := range m.inputs[0].Where.Conditions() {
		if c.Own == "" {
			wanted = append(wanted, sheaf.NamedValue{Name: c.Column, Value: c.Value})
		}
	}
	for i, c := range m.other {
		wanted = append(wanted, sheaf.NamedValue{Name: m.columns[c], Value: row[m.own[i]]})
	}
	sought := cmp.Or(sheaf.Shorten(wanted.String(), maxShownRow), "any values")
	if len(entries) == 0 {
		hint := `add that row, or pair other columns with where = { COLUMN = "${row.COLUMN}" }, or set allow_empty = true in the input`
		if d.job.Trial {
			hint = "raise -limit, or " + hint
		}
		return sheaf.Invalid.Errorf("%s has no partner in input %q, which has no row with %s", reader, name, sought).
			WithField("split.from").WithHint(hint)
	}
	return sheaf.Invalid.Errorf("%s has %d partners in input %q: rows %d and %d both have %s", reader, len(entries), name,
		m.number(int(entries[0])), m.number(int(entries[1])), sought).WithField("split.from").
		WithHint("narrow them with where, or gather them with group_by in a stage before this one")
}
