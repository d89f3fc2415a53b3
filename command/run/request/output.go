package request

import (
	"github.com/spf13/pflag"
)

// Output says where results go and how they are printed.
type Output struct {
	Dir       string
	Unordered bool
	Tag       bool
	DryRun    bool
	Page      bool
}

func (f *Output) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.Dir, "o", "", "`DIR` that {out} is in; for rows and sweeps it also gets results.csv")
	flags.BoolVar(&f.Unordered, "unordered", false, "print the output of each task when it ends, not in the order of the items")
	flags.BoolVar(&f.Tag, "tag", false, "begin each line of output with its item and a tab")
	flags.BoolVar(&f.DryRun, "dry-run", false, "print the commands that would run, and run nothing")
	flags.BoolVar(&f.Page, "ui", false, "print the address of the run's web page; in a terminal, serve it after the run until Ctrl-C")
}
