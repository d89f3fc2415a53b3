package flagjob

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// TableSize returns the size in bytes of the job's rows if they were read from a file, and otherwise 0.
func TableSize(job *sheaf.Job) (size int) {
	if job.Split != nil && job.Split.Rows != nil {
		for _, packed := range job.Split.Rows.Packed {
			size += len(packed)
		}
	}
	return size
}

// rowFlags choose a table with a row for each partition, and the dialect of tables.
type rowFlags struct {
	file     string
	noHeader bool
	null     bool
	dialect  dialect.Settings

	table *rows.Table // once it was read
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

// check rejects flags that contradict each other.
func (f *rowFlags) check(args []string) error {
	if f.dialect.Separator == "tab" || f.dialect.Separator == `\t` {
		f.dialect.Separator = "\t"
	}
	if err := sheaf.CheckDialect(f.dialect.Separator, f.dialect.Quotes); err != nil {
		return err
	}
	switch {
	case f.file == "" && f.noHeader:
		return exit.Usagef("-no-header needs -rows")
	case f.file == "" && f.null:
		return exit.Usagef("-null needs -rows")
	case f.file == "-" && len(args) == 1 && args[0] == "-":
		return exit.Usagef("both the jobspec and -rows are to be read from stdin\nwrite one of them to a file")
	}
	return nil
}

// apply copies -separator and -quotes to a job. Its rows were read with them already.
func (f *rowFlags) apply(job *sheaf.Job) error {
	s := job.Split
	hasRowsFile := s != nil && s.Rows != nil && s.Rows.File != "" && s.Rows.File != "-"
	switch {
	case f.dialect == dialect.Settings{}:
	case hasRowsFile, s != nil && s.Records == sheaf.RecordsCSV:
		s.Separator, s.Quotes = cmp.Or(f.dialect.Separator, s.Separator), cmp.Or(f.dialect.Quotes, s.Quotes)
	case f.file == "":
		return exit.Usagef("-separator and -quotes need -rows or -records csv")
	}
	return nil
}

// readRows reads the table of -rows, if that flag is set.
func (b *Builder) readRows(ctx context.Context) error {
	f := b.rows
	if f.file == "" {
		return nil
	}
	o := rows.Options{Settings: f.dialect, NoHeader: f.noHeader, Null: f.null, NullFlag: "-null"}
	t, err := b.readTable(ctx, f.file, userfile.ExpandHome(f.file), func(in io.Reader) (*rows.Table, error) {
		return rows.Read(ctx, f.file, in, o)
	})
	if err != nil {
		return err
	}
	b.rows.table = t
	b.flags.rows = t.Rows
	if f.noHeader || f.null || t.Numbers.HasGaps() {
		plain := *t.Rows
		plain.File = "" // a jobspec would read the file differently, so -print writes the rows themselves
		b.flags.rows = &plain
	}
	return nil
}

// checkOmitted returns an error if a row omits a column that the job's task refers to. The table may be nil.
func checkOmitted(job *sheaf.Job, t *rows.Table) error {
	if t == nil {
		return nil
	}
	return t.CheckJob(job)
}

// readTable reads a table. name is the file as the user wrote it, and path its location.
func (b *Builder) readTable(ctx context.Context, name, path string, read func(io.Reader) (*rows.Table, error)) (*rows.Table, error) {
	in := b.UI.Stdin
	if name != "-" {
		f, err := openTable(ctx, path)
		if err != nil {
			return nil, exit.Usagef("read the rows: %s", phrase.WithHint(err))
		}
		defer f.Close()
		in = f
	}
	t, err := read(in)
	if err != nil {
		return nil, err
	}
	b.UI.Warn(t.Warnings...)
	return t, nil
}

// loadTable reads the table that a jobspec names. Only then is it known whether the job refers to columns that exist.
func (b *Builder) loadTable(ctx context.Context, job *sheaf.Job, all []*sheaf.Job, dir string,
	drivers map[string]sheaf.ConfigSchema) error {
	if job.Split == nil || job.Split.Rows == nil || job.Split.Rows.File == "" || len(job.Split.Rows.Columns) > 0 {
		return nil
	}
	name := job.Split.Rows.File
	path := userfile.ExpandHome(name)
	if !filepath.IsAbs(path) {
		path = hostpath.Join(dir, path)
	}
	s := job.Split
	s.Separator, s.Quotes = cmp.Or(b.rows.dialect.Separator, s.Separator), cmp.Or(b.rows.dialect.Quotes, s.Quotes)
	t, err := b.readTable(ctx, name, path, func(in io.Reader) (*rows.Table, error) { return jobspec.ReadTable(ctx, in, job, all) })
	if err != nil {
		return err
	}
	if err := jobspec.CheckLocal(job, drivers); err != nil {
		return FormatDiagnostics(err)
	}
	return checkOmitted(job, t)
}

// otherPaths returns the paths that a sheet may have for a directory: without links, and as the shell shows the working directory.
func otherPaths(dir string) (paths []string) {
	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil
	}
	paths = append(paths, resolved)
	shown, _ := os.Getwd() // without one, the next call fails
	if actual, err := filepath.EvalSymlinks(shown); err == nil && sheaf.PathWithin(resolved, actual) {
		paths = append(paths, filepath.Join(shown, resolved[len(actual):]))
	}
	return paths
}
