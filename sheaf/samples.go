package sheaf

import (
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// HasRows reports whether each partition has the values of a row, also if the table has not been read yet.
func (s *Split) HasRows() bool {
	return s != nil && (s.Rows != nil || len(s.Sweep) > 0 || s.Sheet != nil || s.From != nil)
}

// IsFrom reports whether the partitions come from the job that writes an input.
func (s *Split) IsFrom(input string) bool {
	return s != nil && s.From != nil && slices.Contains(s.From.Inputs, input)
}

// IsDownstream reports whether the job has the partitions of another one.
func (j *Job) IsDownstream() bool { return j.Split != nil && j.Split.From != nil }

// FileList returns the entries of Files, which is a pointer so that inputs can be compared.
func (in Input) FileList() []string {
	if in.Files == nil {
		return nil
	}
	return *in.Files
}

// HasSamples reports whether the rows of a job have files of their own.
func (j *Job) HasSamples() bool { return slices.ContainsFunc(j.Inputs, j.IsPerSample) }

// IsPerSample reports whether each row gets its own files of an input.
func (j *Job) IsPerSample(in Input) bool { return len(in.FileList()) > 0 || j.Split.IsFrom(in.Name) }

// RequiresFiles reports whether a task fails if it leaves an output of the job empty.
func (j *Job) RequiresFiles(o Output) bool { return o.NeedsFiles || !o.AllowEmpty && j.HasSamples() }

// TakesWholeRow reports whether a task gets the values of its row without naming their columns.
func (t *Task) TakesWholeRow() bool {
	return t.Worker != nil || RefersToAny(t, func(name string) bool { return strings.HasPrefix(name, "item.") && name != "item.number" })
}

// UsedColumns returns the columns that can affect a partition. In a job with samples, tasks get no variables for the others, and reuse
// ignores them.
func (j *Job) UsedColumns() []string {
	t, columns := &j.Task, j.Split.Columns()
	isUploaded := func(f JobFile) bool { return f.Source != "" } // it may name any
	if !j.HasSamples() || t.TakesWholeRow() || slices.ContainsFunc(t.Files, isUploaded) || len(columns) == 1 {
		return columns
	}
	return slices.DeleteFunc(slices.Clone(columns), func(column string) bool {
		isReference := func(name string) bool { c, ok := ReferredColumn(name); return ok && c == column }
		isUsed := column == j.Split.GroupBy || j.IsDownstream() && slices.Contains(j.Split.From.Used, column) ||
			slices.ContainsFunc(j.Inputs, func(in Input) bool { return refersTo(in.FileList(), isReference) }) ||
			RefersToAny(t, isReference) || t.Mentions(RowVariable(column))
		return !isUsed
	})
}

// RowFiles returns the paths that a row names in an input, relative to its source. An entry with an empty cell names nothing.
func (in Input) RowFiles(columns, row []string) (paths []string, err error) {
	for _, entry := range in.FileList() {
		hasEmptyCell := false
		name, err := Expand(entry, func(reference string) (string, bool) {
			column, _ := ReferredColumn(reference)
			i := slices.Index(columns, column)
			if i < 0 {
				return "", false
			}
			hasEmptyCell = hasEmptyCell || row[i] == ""
			return row[i], true
		})
		switch clean := path.Clean("/" + name)[1:]; {
		case err != nil:
			return nil, err
		case hasEmptyCell:
		case clean == "" || slices.Contains(strings.Split(name, "/"), "..") || strings.Contains(name, "\x00"):
			return nil, Invalid.Errorf("%q is no path below the source of input %q", name, in.Name).WithField("files").
				WithHint("write it without .., and make a directory above the source if you need to")
		case !slices.Contains(paths, clean):
			paths = append(paths, clean)
		}
	}
	return paths, nil
}

// DetachSheet returns the job as its tasks see it, without the input [SheetInput]. Its [Sheet] has that source instead.
func (j *Job) DetachSheet() *Job {
	i := slices.IndexFunc(j.Inputs, func(in Input) bool { return in.Name == SheetInput })
	if i < 0 || j.Split == nil || j.Split.Sheet == nil {
		return j
	}
	job, split, sheet := *j, *j.Split, *j.Split.Sheet
	sheet.Source, split.Sheet, job.Split = j.Inputs[i].Source, &sheet, &split
	job.Inputs = slices.Delete(slices.Clone(j.Inputs), i, i+1)
	return &job
}

var rowVariable = lazy.Regexp(`SHEAF_ROW_(\w+)`)

// NamedColumns returns the columns that jobs name, before their table is known, in alphabetical order. A column that only a variable names
// has the spelling of that.
func NamedColumns(jobs []*Job) (columns []string) {
	var variables []string
	add := func(reference string) bool {
		if column, ok := ReferredColumn(reference); ok {
			columns = append(columns, column)
		}
		return false
	}
	for _, j := range jobs {
		if j.Split.GroupBy != "" {
			columns = append(columns, j.Split.GroupBy)
		}
		for _, in := range j.Inputs {
			refersTo(in.FileList(), add)
		}
		RefersToAny(&j.Task, add)
		j.Task.EachText(func(text string) {
			for _, m := range rowVariable.FindAllStringSubmatch(text, -1) {
				variables = append(variables, m[1])
			}
		})
	}
	for _, name := range variables {
		if !slices.ContainsFunc(columns, func(column string) bool { return VariableName(column) == name }) {
			columns = append(columns, name)
		}
	}
	slices.Sort(columns)
	return slices.Compact(columns)
}

// Limited returns how many of n rows or partitions the split keeps.
func (s *Split) Limited(n int) int {
	if s.Limit > 0 {
		return min(n, s.Limit)
	}
	return n
}
