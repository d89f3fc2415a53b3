package command

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// largeTable is the size in bytes from which a local run keeps its server's state on disk. In memory, the log, the
	// manifests and a snapshot would each hold the table twice.
	largeTable = 32 << 20
	// largeTableGCPercent is the GOGC value of such a run. Its heap is mostly the table, which has no pointers.
	largeTableGCPercent = 25
)

// packedSize returns the size of a table that was read from a file, in bytes.
func packedSize(t *sheaf.Rows) (size int) {
	for _, block := range t.Packed {
		size += len(block)
	}
	return size
}

// hasLargeTable reports whether a job's rows are larger than largeTable.
func hasLargeTable(job *sheaf.Job) bool {
	return job != nil && job.Split != nil && job.Split.Rows != nil && packedSize(job.Split.Rows) > largeTable
}

// rowFlags choose a table with a row for each partition, and the dialect of tables.
type rowFlags struct {
	file     string
	noHeader bool
	null     bool
	dialect  dialect.Settings
}

func (f *rowFlags) bind(c *cobra.Command) {
	c.Flags().StringVar(&f.file, "rows", "",
		"run a partition for each row of this `FILE`: CSV, TSV or JSON Lines, or one value per line in any other file and in - (stdin)")
	c.Flags().BoolVar(&f.noHeader, "no-header", false, "with -rows, the first line has no names: the columns are called 1, 2 and so on")
	c.Flags().BoolVar(&f.null, "null", false, "with -rows, values end with NUL bytes instead of newlines")
	c.Flags().StringVar(&f.dialect.Separator, "separator", "",
		"with -rows or -records csv, the `CHARACTER` between values, or tab; default: detected")
	c.Flags().StringVar(&f.dialect.Quotes, "quotes", "",
		"with -rows or -records csv, the `KIND` of quoting: double, backslash, escape or none; default: detected")
}

// check refuses flags that make no sense together.
func (f *rowFlags) check(args []string) error {
	if f.dialect.Separator == "tab" || f.dialect.Separator == `\t` {
		f.dialect.Separator = "\t"
	}
	if err := sheaf.CheckDialect(f.dialect.Separator, f.dialect.Quotes); err != nil {
		return err
	}
	switch {
	case f.file == "" && f.noHeader:
		return usage("-no-header needs -rows")
	case f.file == "" && f.null:
		return usage("-null needs -rows")
	case f.file == "-" && len(args) == 1 && args[0] == "-":
		return usage("both the jobspec and -rows are to be read from stdin\nwrite one of them to a file")
	}
	return nil
}

// change applies -separator and -quotes to a job. Its rows were read with them already.
func (f *rowFlags) change(job *sheaf.Job) error {
	s := job.Split
	switch {
	case f.dialect == dialect.Settings{}:
	case s != nil && (s.Records == sheaf.RecordsCSV || s.Rows != nil && s.Rows.File != "" && s.Rows.File != "-"):
		s.Separator, s.Quotes = cmp.Or(f.dialect.Separator, s.Separator), cmp.Or(f.dialect.Quotes, s.Quotes)
	case f.file == "":
		return usage("-separator and -quotes need -rows or -records csv")
	}
	return nil
}

// rowsOf reads the table that the flags name; nil if they name none.
func (e *env) rowsOf(ctx context.Context, f rowFlags) (*sheaf.Rows, error) {
	if e.dialect = f.dialect; f.file == "" {
		return nil, nil
	}
	t, err := e.readTable(ctx, f.file, inHome(f.file), rows.Options{Settings: f.dialect, NoHeader: f.noHeader, Null: f.null})
	if err == nil && (f.noHeader || f.null) {
		t.File = "" // a jobspec would read the file differently, so -print writes the rows themselves
	}
	return t, err
}

// readTable reads a table. name is the file as the user wrote it, and path where it is.
func (e *env) readTable(ctx context.Context, name, path string, o rows.Options) (*sheaf.Rows, error) {
	in := e.in
	if name != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, usage("read the rows: %v", err)
		}
		defer f.Close()
		in = f
	}
	t, warnings, err := rows.Read(ctx, name, in, o)
	for _, w := range warnings {
		e.warn(w)
	}
	return t, err
}

// addTable reads the table that a jobspec names. Only then is it known whether the job refers to columns that exist.
func (e *env) addTable(ctx context.Context, job *sheaf.Job, dir string, drivers map[string]sheaf.ConfigSchema) error {
	if job.Split == nil || job.Split.Rows == nil || job.Split.Rows.File == "" || len(job.Split.Rows.Columns) > 0 {
		return nil
	}
	name := job.Split.Rows.File
	path := inHome(name)
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	set := dialect.Settings{Separator: cmp.Or(e.dialect.Separator, job.Split.Separator), Quotes: cmp.Or(e.dialect.Quotes, job.Split.Quotes)}
	t, err := e.readTable(ctx, name, path, rows.Options{Settings: set})
	if err != nil {
		return err
	}
	job.Split.Rows = t
	if err := jobspec.Check(job, drivers); err != nil {
		return mistakes(err)
	}
	return nil
}
