package sheaf

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// HasRows reports whether each partition has the values of a row, also if the table has not been read yet.
func (s *Split) HasRows() bool {
	return s != nil && (s.Rows != nil || len(s.Sweep) > 0 || s.Sheet != nil || s.From != nil)
}

// IsFrom reports whether the rows come from the job that writes an input.
func (s *Split) IsFrom(input string) bool {
	return s != nil && s.From != nil && slices.Contains(s.From.Inputs, input)
}

// IsDownstream reports whether the job has the rows of another one.
func (j *Job) IsDownstream() bool { return j.Split != nil && j.Split.From != nil }

// FileList returns the entries of Files, which is a pointer so that inputs can be compared.
func (in Input) FileList() []string {
	if in.Files == nil {
		return nil
	}
	return *in.Files
}

// IsWebDir reports whether the source is a directory on a web server, which has no listing but the files that rows name.
func (in Input) IsWebDir() bool {
	return len(in.FileList()) > 0 && strings.HasPrefix(in.Source, "https://") && !strings.Contains(in.Source, "#")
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
		return !j.NamesColumn(column) && !slices.Contains(j.Split.OwnKey(), column) &&
			(!j.IsDownstream() || !slices.Contains(j.Split.From.Used, column))
	})
}

// NamesColumn reports whether the task of a job, or its files, name a column.
func (j *Job) NamesColumn(column string) bool {
	return j.Task.NamesColumn(column) ||
		slices.ContainsFunc(j.Inputs, func(in Input) bool { return refersTo(in.FileList(), referenceTo(column)) })
}

// NamesColumn reports whether a task names a column, in a reference or by its variable.
func (t *Task) NamesColumn(column string) bool {
	return RefersToAny(t, referenceTo(column)) || t.Mentions(RowVariable(column))
}

func referenceTo(column string) func(name string) bool {
	return func(name string) bool { c, ok := ReferredColumn(name); return ok && c == column }
}

// RowFile is a file or directory that a row names in an input.
type RowFile struct {
	Path  string // clean, and relative to the source
	Typed string // as the row has it
}

// RowFiles returns the paths of [Input.NamedFiles].
func (in Input) RowFiles(columns, row []string) (paths []string, err error) {
	files, err := in.NamedFiles(columns, row)
	for _, f := range files {
		paths = append(paths, f.Path)
	}
	return paths, err
}

// NamedFiles returns what a row names in an input. An entry with an empty cell names nothing.
func (in Input) NamedFiles(columns, row []string) (files []RowFile, err error) {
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
		case strings.Contains(name, "://"):
			return nil, Invalid.Errorf("%q is not below the source of input %q", name, in.Name).WithField("files").
				WithHint(RowFile{Typed: name}.SourceHint())
		case clean == "" || slices.Contains(strings.Split(name, "/"), "..") || strings.Contains(name, "\x00"):
			return nil, Invalid.Errorf("%q is no path below the source of input %q", name, in.Name).WithField("files").
				WithHint("write it without .., and make a directory above the source if you need to")
		case !slices.ContainsFunc(files, func(f RowFile) bool { return f.Path == clean }):
			files = append(files, RowFile{clean, name})
		}
	}
	return files, nil
}

// SourceHint returns the remedy for a URL or an absolute path that is not below the source of its input.
func (f RowFile) SourceHint() string {
	return fmt.Sprintf("correct the row, or set source = %q, or another directory that has the files of all rows",
		f.Typed[:strings.LastIndexByte(strings.TrimSuffix(f.Typed, "/"), '/')+1])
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
func NamedColumns(jobs []*Job) []string {
	columns, added := ReferredColumns(jobs), addedColumns(jobs)
	for _, j := range jobs {
		j.Task.EachText(func(text string) {
			for _, m := range rowVariable.FindAllStringSubmatch(text, -1) {
				if !slices.ContainsFunc(slices.Concat(columns, added), func(column string) bool { return VariableName(column) == m[1] }) {
					columns = append(columns, m[1])
				}
			}
		})
	}
	slices.Sort(columns)
	return columns
}

// ReferredColumns is [NamedColumns] without those that only a variable names.
func ReferredColumns(jobs []*Job) (columns []string) {
	add := func(reference string) bool {
		if column, ok := ReferredColumn(reference); ok {
			columns = append(columns, column)
		}
		return false
	}
	for _, j := range jobs {
		columns = append(columns, j.Split.GroupColumns()...)
		for _, in := range j.Inputs {
			refersTo(in.FileList(), add)
			for _, c := range slices.Concat(in.Where.Conditions(), in.Unless.Conditions()) {
				if columns = append(columns, c.Column); c.Own != "" {
					columns = append(columns, c.Own)
				}
			}
		}
		RefersToAny(&j.Task, add)
	}
	added := addedColumns(jobs)
	slices.Sort(columns)
	return slices.DeleteFunc(slices.Compact(columns), func(column string) bool { return slices.Contains(added, column) })
}

func addedColumns(jobs []*Job) (columns []string) {
	for _, j := range jobs {
		columns = append(columns, j.Split.AddedColumns()...)
	}
	return columns
}

// Limited returns how many of n rows or partitions the split keeps.
func (s *Split) Limited(n int) int {
	if s.Limit > 0 {
		return min(n, s.Limit)
	}
	return n
}
