package request

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
)

// Items says where the items come from, and how many a task gets.
type Items struct {
	BatchSize int
	MaxBytes  sheaf.Size
	GroupBy   string
	Uneven    bool
	Rows      string       // a file, or - for stdin
	Table     rows.Options // its Null also applies to the lines of stdin
	Sweeps    []string

	maxBytesText string
}

func (f *Items) bind(flags *pflag.FlagSet) {
	flags.IntVar(&f.BatchSize, "n", 0, "give each task `N` items")
	flags.StringVar(&f.maxBytesText, "max-bytes", "", "give each task items, or a piece, up to this total `SIZE`, such as 64M")
	flags.StringVar(&f.GroupBy, "group-by", "", "give each task the files whose paths have the same captures of this `REGEX`")
	flags.BoolVar(&f.Uneven, "uneven", false, "with -group-by, allow groups of different sizes")
	flags.BoolVar(&f.Table.Null, "0", false, "items on stdin end with NUL bytes, as from find -print0")
	flags.StringVar(&f.Rows, "rows", "",
		"run a task for each row of this `FILE`: CSV, TSV or JSON Lines, or one value per line in any other file and in - (stdin)")
	flags.BoolVar(&f.Table.NoHeader, "no-header", false,
		"the first line is data: pieces of CSV and TSV do not repeat it, and the columns of -rows are called 1, 2 and so on")
	flags.StringVar(&f.Table.Separator, "separator", "",
		"with -rows or pieces of CSV, the `CHARACTER` between values, or tab; default: detected")
	flags.StringVar(&f.Table.Quotes, "quotes", "",
		"with -rows or pieces of CSV, the `KIND` of quoting: double, backslash, escape or none; default: detected")
	flags.StringArrayVar(&f.Sweeps, "sweep", nil, "run a task for each combination of values, `NAME=VALUE,VALUE`; 1..20 is a range")
}

func (f *Items) check(flags *pflag.FlagSet, pieces bool) (err error) {
	if flags.Changed("n") && f.BatchSize < 1 {
		return exit.Usagef("-n %d: must be at least 1", f.BatchSize)
	}
	for _, name := range []string{"no-header", "separator", "quotes"} {
		if f.Rows == "" && !pieces && flags.Changed(name) {
			return exit.Usagef("-%s needs -rows, -pipe or -records", name)
		}
	}
	if f.maxBytesText == "" {
		return nil
	}
	f.MaxBytes, err = flagjob.ParseMaxBytes(f.maxBytesText)
	if err == nil && f.MaxBytes == 0 {
		return exit.Usagef("-max-bytes %s: must be more than 0", f.maxBytesText)
	}
	return err
}

// AreRequired reports whether a flag is set that has no meaning without items.
func (f *Items) AreRequired() bool {
	return f.BatchSize > 0 || f.MaxBytes > 0 || f.GroupBy != "" || f.Table.Null
}

// slashGlobs applies [items.SlashPath] to globs.
func slashGlobs(lists ...[]string) {
	for _, list := range lists {
		for i, arg := range list {
			if isGlob(arg) {
				list[i] = items.SlashPath(arg)
			}
		}
	}
}

func isGlob(arg string) bool { return strings.ContainsAny(arg, "*?[{") }
