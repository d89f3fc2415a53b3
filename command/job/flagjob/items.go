package flagjob

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
)

// allFilesGlob is the glob of -each without -glob.
const allFilesGlob = "/**"

// itemFlags give each partition a file or values of its own.
type itemFlags struct {
	each    bool
	groupBy string
	sweeps  []string

	warnings []string // about the values of -sweep
}

func (f *itemFlags) bind(c *cobra.Command) {
	c.Flags().BoolVar(&f.each, "each", false, "run a partition for each file; -glob chooses them")
	c.Flags().StringVar(&f.groupBy, "group-by", "",
		"`REGEX` whose captures in a file's path are its group; one partition per group, or with -each, {key}")
	c.Flags().StringArrayVar(&f.sweeps, "sweep", nil,
		"run a partition for each combination of values, `NAME=VALUE,VALUE`; 1..20 is a range")
}

// parameters reads the values of -sweep.
func (f *itemFlags) parameters() ([]sheaf.Parameter, error) {
	var list []sheaf.Parameter
	for _, arg := range f.sweeps {
		name, values, ok := strings.Cut(arg, "=")
		if !ok || name == "" || values == "" {
			return nil, exit.Usagef("-sweep %q: write it as NAME=VALUE,VALUE, as in lr=0.1,0.01 or seed=1..20", arg)
		}
		if slices.ContainsFunc(list, func(p sheaf.Parameter) bool { return p.Name == name }) {
			return nil, exit.Usagef("-sweep gives %q twice: write all its values into one, as in -sweep %s=1,2", name, name)
		}
		row, warnings, err := parseSweepValues(name, values)
		if err != nil {
			return nil, err
		}
		f.warnings = append(f.warnings, warnings...)
		list = append(list, sheaf.Parameter{Name: name, Values: row})
	}
	return list, nil
}

// apply replaces the parameters of a sweep that have the same name, and adds the others.
func (f *itemFlags) apply(s *sheaf.Split) error {
	params, err := f.parameters()
	if err != nil {
		return err
	}
	for _, p := range params {
		if index := slices.IndexFunc(s.Sweep, func(other sheaf.Parameter) bool { return other.Name == p.Name }); index >= 0 {
			s.Sweep[index] = p
		} else {
			s.Sweep = append(s.Sweep, p)
		}
	}
	return nil
}
