package jobspec

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
)

// The columns of another job's table are unknown at the submission, so a split has only those that its jobs name.
const (
	wholeRowProblem = "a worker, or a task with ${item.…}, takes all columns, but rows from a job have only those that the jobs name"
	wholeRowHint    = "use a plain task with ${row.NAME}, or fetch the table and name it as a file"
)

// sheet reads rows that name a file in the result of another job.
func (b *block) sheet(s *sheaf.Split, url string) {
	s.Sheet = &sheaf.Sheet{}
	if parts := strings.SplitN(url, "/", 5); len(parts) == 5 && parts[4] != "" {
		s.Sheet.Source, s.Sheet.Path = strings.Join(parts[:4], "/"), parts[4]
	} else {
		b.reportArg("rows", "rows names no file in the output of a job", "", `write rows = "job://JOB/OUTPUT/samples.csv"`)
	}
}

// attachSheet gives a job the input with its table, so that it reads and follows that result like any other.
func (b *block) attachSheet(j *sheaf.Job) {
	if s := j.Split; s != nil && s.Sheet != nil && s.Sheet.Source != "" {
		b.positions[b.field(fmt.Sprintf("inputs[%d].source", len(j.Inputs)))] = b.positions[b.field("split.rows")]
		j.Inputs, s.Sheet.Source = append(j.Inputs, sheaf.Input{Name: sheaf.SheetInput, Source: s.Sheet.Source}), ""
	}
}

func (c *checker) sheet(j *sheaf.Job) {
	const field = "split.rows"
	switch sheet := j.DetachSheet().Split.Sheet; {
	case sheet == nil:
	case scheme(sheet.Source) != "job" || !fs.ValidPath(sheet.Path):
		c.fail(field, "rows names no file in the output of a job", "", `write rows = "job://JOB/OUTPUT/samples.csv", without ..`)
	case j.Task.TakesWholeRow():
		c.fail(field, wholeRowProblem, "", wholeRowHint)
	case len(sheet.Columns) == 0 && !c.allowUnreadFiles:
		c.fail(field, "the job uses no column of its rows", "", "name one, as in ${row.NAME}")
	}
}

// ReadTable reads the table that a job names, for it and its later stages among all.
func ReadTable(ctx context.Context, in io.Reader, job *sheaf.Job, all []*sheaf.Job) (*rows.Table, error) {
	t, err := rows.ReadSheet(ctx, job.Split.Rows.File, in, job, sheaf.ReferredColumns(Chain(job, all)))
	if err == nil {
		job.Split.Rows = t.Rows
	}
	return t, err
}

// CutSources applies [rows.CutSources] to the table of a job, if it has one, for it and its later stages among all.
func CutSources(job *sheaf.Job, all []*sheaf.Job, aliases func(dir string) []string) {
	if job.Split == nil || job.Split.Rows == nil {
		return
	}
	var inputs []sheaf.Input
	for _, j := range Chain(job, all) {
		inputs = append(inputs, slices.DeleteFunc(slices.Clone(j.Inputs), func(in sheaf.Input) bool { return in.Files == nil })...)
	}
	if inputs != nil {
		job.Split.Rows = rows.CutSources(job.Split.Rows, inputs, aliases)
	}
}
