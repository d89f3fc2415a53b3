package run

import "github.com/spf13/pflag"

// outputFlags say where results go and how they are printed.
type outputFlags struct {
	dir       string
	unordered bool
	tag       bool
	dryRun    bool
	page      bool
}

func (f *outputFlags) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.dir, "o", "", "`DIR` that {out} is in; for rows and sweeps it also gets results.csv")
	flags.BoolVar(&f.unordered, "unordered", false, "print the output of each task when it ends, not in the order of the items")
	flags.BoolVar(&f.tag, "tag", false, "begin each line of output with its item and a tab")
	flags.BoolVar(&f.dryRun, "dry-run", false, "print the commands that would run, and run nothing")
	flags.BoolVar(&f.page, "ui", false, "print the address of the run's web page; in a terminal, serve it after the run until Ctrl-C")
}
