package sheaf

import (
	"maps"
	"slices"
	"strings"
)

// Cells has a value for some columns. In [Input.Where], a value may instead be one reference to a column of the reading row.
type Cells map[string]string

// Condition is one entry of [Cells].
type Condition struct {
	Column string // of the upstream row
	Value  string // that it must have, unless Own is set
	Own    string // the column of the reading row that has the value
}

// Conditions returns the entries in the order of their columns. c may be nil.
func (c *Cells) Conditions() (list []Condition) {
	if c == nil {
		return nil
	}
	for _, column := range slices.Sorted(maps.Keys(*c)) {
		condition := Condition{Column: column}
		condition.Value, _ = Expand((*c)[column], func(reference string) (string, bool) { // package jobspec has checked it
			condition.Own, _ = ReferredColumn(reference)
			return "", true
		})
		list = append(list, condition)
	}
	return list
}

// References returns the conditions that depend on the reading row.
func (c *Cells) References() []Condition {
	return slices.DeleteFunc(c.Conditions(), func(x Condition) bool { return x.Own == "" })
}

// Mixed begins the value of a column in which the rows of a group differ. No cell has this byte. Text about two of these rows follows.
const Mixed = "\x00"

// IsMixed reports whether a value stands for several.
func IsMixed(value string) bool { return strings.HasPrefix(value, Mixed) }

// GroupColumns returns the columns by which a split groups its rows, or nil.
func (s *Split) GroupColumns() []string {
	if !s.HasRows() || s.GroupBy == "" {
		return nil
	}
	return append([]string{s.GroupBy}, s.GroupAlso...)
}

// AddedColumns returns the columns that the sweep or the glob of a stage adds to the upstream rows.
func (s *Split) AddedColumns() (columns []string) {
	if s == nil || s.From == nil {
		return nil
	}
	for _, p := range s.Sweep {
		columns = append(columns, p.Name)
	}
	if s.Glob != "" {
		columns = append(columns, PartColumn)
	}
	return columns
}

// OwnKey returns the columns of [Split.Key] that the split itself has put there.
func (s *Split) OwnKey() []string {
	if s.GroupBy != "" {
		return s.GroupColumns()
	}
	return s.AddedColumns()
}

// StageColumns returns the columns that the stages after a job get from its split, which may be nil.
func (s *Split) StageColumns() []string {
	if s.HasRows() {
		return s.Columns()
	}
	return []string{ItemColumn}
}

// Key returns those of [Split.StageColumns] that tell the partitions apart.
func (s *Split) Key() []string {
	switch {
	case s.GroupColumns() != nil:
		return s.GroupColumns()
	case s != nil && s.From != nil && s.From.Key != nil:
		return s.From.Key
	}
	return s.StageColumns()
}

// IsLinked reports whether a job is a stage with partitions of its own, whose shards name the upstream partitions that they read. Each
// partition of any other stage reads the one with its own number.
func (j *Job) IsLinked() bool {
	return j.IsDownstream() && (j.Split.From.Pairs || j.Split.OwnKey() != nil || slices.ContainsFunc(j.Inputs, Input.selects))
}

// FromInputs returns the inputs that the job's from names, in the order of all inputs.
func (j *Job) FromInputs() []Input {
	return slices.DeleteFunc(slices.Clone(j.Inputs), func(in Input) bool { return !j.Split.IsFrom(in.Name) })
}

// MountedInputs returns the inputs that have a directory in a task. Of those that share a mount, that is the one with its name, or else
// the first.
func (j *Job) MountedInputs() []Input {
	from := j.FromInputs()
	return slices.DeleteFunc(slices.Clone(j.Inputs), func(in Input) bool {
		i := slices.IndexFunc(from, func(other Input) bool { return other.Mount == in.Mount && other.Mount == "/"+other.Name })
		if i < 0 {
			i = slices.IndexFunc(from, func(other Input) bool { return other.Mount == in.Mount })
		}
		return i >= 0 && j.Split.IsFrom(in.Name) && from[i].Name != in.Name
	})
}

// SingleColumns returns the columns that need one value in each group of the job. A first job repeats its arguments and its files for
// each row, so only its variables count.
func (j *Job) SingleColumns() []string {
	t, s := &j.Task, j.Split
	usesItem := RefersToAny(t, func(name string) bool { return strings.HasPrefix(name, "item.") && name != "item.number" }) ||
		t.Mentions("SHEAF_ITEM")
	return slices.DeleteFunc(slices.Clone(s.Columns()), func(column string) bool {
		if j.IsDownstream() {
			return !j.NamesColumn(column) && (!usesItem || !s.HasItem() || column != s.Columns()[0])
		}
		isValue := refersTo(t.Env, func(name string) bool { return name == RowReference(column) })
		return s.GroupBy == "" || !isValue && (!j.HasSamples() || !t.Mentions(RowVariable(column)))
	})
}

// UsesGroups reports whether a job gathers, pairs or scatters rows, or follows one that does.
func (j *Job) UsesGroups() bool {
	s := j.Split
	switch {
	case slices.ContainsFunc(j.Inputs, Input.selects):
		return true
	case s == nil:
		return false
	case s.GroupAlso != nil || s.Ties != nil || s.NamedBy != nil:
		return true
	case s.From != nil:
		return s.From.Key != nil || s.From.HasItem || j.IsLinked() || len(j.MountedInputs()) < len(j.Inputs)
	}
	return s.GroupColumns() != nil && (s.Limit > 0 || len(j.SingleColumns()) > 0)
}

func (in Input) selects() bool { return in.Where != nil || in.Unless != nil }
