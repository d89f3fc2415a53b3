package request

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
)

// doneConflicts are the flags that need the journal, or whose items have no lasting names.
var doneConflicts = []string{"resume", "only-failed", "prune", "portable", "accept", "rerun", "redo", "checkpoint", "pipe", "records",
	"feed"}

// Done names the list of finished items that takes the place of the journal.
type Done struct {
	File string
	By   []string // the columns that identify a row; nil for all
}

func (f *Done) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.File, "done", "", "skip the items that this text `FILE` lists, and add those that succeed; nothing else is compared")
	flags.StringSliceVar(&f.By, "done-by", nil, "with -done and -rows: the `COLUMNS` that identify a row; default: all")
}

// IsSet reports whether the command has -done.
func (f *Done) IsSet() bool { return f.File != "" }

func (f *Done) check(flags *pflag.FlagSet) error {
	switch {
	case flags.Changed("done-by") && (!f.IsSet() || !flags.Changed("rows") || len(f.By) == 0):
		return exit.Usagef("-done-by needs a column, -done and -rows")
	case !flags.Changed("done"):
		return nil
	case f.File == "" || f.File[0] == '-' || strings.Contains(f.File, "://") || strings.ContainsAny(f.File, "*?{"):
		return exit.Usagef("-done %q: it needs the name of a local file\nwrite it before the items, as in -done load.done '*.csv'", f.File)
	}
	for _, name := range doneConflicts {
		if flags.Changed(name) {
			return exit.Usagef("-done cannot be combined with -%s\n"+
				"it only skips the items that its file lists; to repeat one, remove its line", name)
		}
	}
	return nil
}
