package command

import (
	"fmt"
	"os"
	"path/filepath"
	"unicode/utf8"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// printJob prints a jobspec that runs the same job as the command line, if it is saved in the current directory.
func (e *env) printJob(job *sheaf.Job, f *runFlags, args []string) error {
	jobspecDir := "."
	if !f.quick.given() {
		jobspecDir = filepath.Dir(args[0])
	}
	values, err := f.params.values()
	if err != nil {
		return err
	}
	if job, err = job.SetParameters(values); err != nil { // they become the defaults
		return usage("-param: %s", withHint(err))
	}
	if job.Split != nil && job.Split.Rows != nil {
		if err := printableRows(job.Split, f.rows, jobspecDir); err != nil {
			return err
		}
	}
	text := jobspec.Write(job)
	if job.Split != nil && job.Split.Rows != nil && len(text) > jobspec.MaxJob {
		e.warn(fmt.Sprintf("the jobspec is larger than the limit of %d KiB\nsave the rows as a CSV file with a header", jobspec.MaxJob>>10))
	}
	_, err = e.out.Write(text)
	return err
}

// printableRows makes a table name its file only if a jobspec can read the same rows from it. Otherwise the values are printed.
func printableRows(s *sheaf.Split, f rowFlags, jobspecDir string) error {
	t := s.Rows
	if f.file == "" && t.File != "" && jobspecDir != "." && !filepath.IsAbs(inHome(t.File)) {
		var err error
		if t.File, err = filepath.Abs(filepath.Join(jobspecDir, t.File)); err != nil {
			return err
		}
	}
	info, err := os.Stat(inHome(t.File))
	if err == nil && info.Mode().IsRegular() && utf8.ValidString(t.File) && t.File != "-" && t.File != "/dev/stdin" {
		return nil
	}
	if packedSize(t) > jobspec.MaxJob { // printed, they would take a hundred times their size in memory
		return usage("-print: the rows do not fit into a jobspec (limit %d KiB)\nsave them as a CSV file with a header", jobspec.MaxJob>>10)
	}
	t.File, s.Separator, s.Quotes = "", "", ""
	return nil
}
