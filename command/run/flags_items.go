package run

import (
	"os"
	"slices"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
)

// itemFlags say where the items come from, and how many a task gets.
type itemFlags struct {
	batchSize    int
	maxBytesText string
	groupBy      string
	uneven       bool
	rows         string
	table        rows.Options // Null also applies to the lines of stdin
	sweeps       []string

	maxBytes sheaf.Size
}

func (f *itemFlags) bind(flags *pflag.FlagSet) {
	flags.IntVar(&f.batchSize, "n", 0, "give each task `N` items")
	flags.StringVar(&f.maxBytesText, "max-bytes", "", "give each task items, or a piece, up to this total `SIZE`, such as 64M")
	flags.StringVar(&f.groupBy, "group-by", "", "give each task the files whose paths have the same captures of this `REGEX`")
	flags.BoolVar(&f.uneven, "uneven", false, "with -group-by, allow groups of different sizes")
	flags.BoolVar(&f.table.Null, "0", false, "items on stdin end with NUL bytes, as from find -print0")
	flags.StringVar(&f.rows, "rows", "",
		"run a task for each row of this `FILE`: CSV, TSV or JSON Lines, or one value per line in any other file and in - (stdin)")
	flags.BoolVar(&f.table.NoHeader, "no-header", false,
		"the first line is data: pieces of CSV and TSV do not repeat it, and the columns of -rows are called 1, 2 and so on")
	flags.StringVar(&f.table.Separator, "separator", "",
		"with -rows or pieces of CSV, the `CHARACTER` between values, or tab; default: detected")
	flags.StringVar(&f.table.Quotes, "quotes", "",
		"with -rows or pieces of CSV, the `KIND` of quoting: double, backslash, escape or none; default: detected")
	flags.StringArrayVar(&f.sweeps, "sweep", nil, "run a task for each combination of values, `NAME=VALUE,VALUE`; 1..20 is a range")
}

func (f *itemFlags) check(flags *pflag.FlagSet, pieces bool) (err error) {
	if flags.Changed("n") && f.batchSize < 1 {
		return exit.Usagef("-n %d: must be at least 1", f.batchSize)
	}
	for _, name := range []string{"no-header", "separator", "quotes"} {
		if f.rows == "" && !pieces && flags.Changed(name) {
			return exit.Usagef("-%s needs -rows, -pipe or -records", name)
		}
	}
	if f.maxBytesText == "" {
		return nil
	}
	if f.maxBytes, err = flagjob.ParseMaxBytes(f.maxBytesText); err == nil && f.maxBytes == 0 {
		return exit.Usagef("-max-bytes %s: must be more than 0", f.maxBytesText)
	}
	return err
}

// needItems reports whether a flag is set that has no meaning without items.
func (f *itemFlags) needItems() bool {
	return f.batchSize > 0 || f.maxBytes > 0 || f.groupBy != "" || f.table.Null
}

// warnFilesTakenAsFlags warns if the shell may have expanded a glob to a file such as -q, which would silently be left out.
func (r *Runner) warnFilesTakenAsFlags(items []string) {
	for _, arg := range r.UI.Args[:max(slices.Index(r.UI.Args, "--"), 0)] {
		if len(arg) < 2 || arg[0] != '-' {
			continue
		}
		if _, err := os.Lstat(arg); err == nil && !slices.Contains(items, "./"+arg) && r.outputFlags.dir != arg {
			r.UI.Warnf("%s counts as a flag, although a file has that name\nto include the file, quote the glob", output.Escape(arg))
		}
	}
}
