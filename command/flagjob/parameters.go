package flagjob

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/sheaf"
)

// Params holds the values of -param, which set the parameters of a job for one run.
type Params struct{ Assignments []string }

// Bind adds -param.
func (f *Params) Bind(c *cobra.Command) {
	c.Flags().StringArrayVar(&f.Assignments, "param", nil, "set a parameter of the job for this run, `NAME=VALUE`")
}

// Values returns the values by name.
func (f *Params) Values() (map[string]string, error) {
	values := map[string]string{}
	for _, assignment := range f.Assignments {
		name, value, ok := strings.Cut(assignment, "=")
		if !ok {
			return nil, exit.Usagef("-param %q has no value: write it as NAME=VALUE", assignment)
		}
		if _, duplicate := values[name]; duplicate {
			return nil, exit.Usagef("-param %s is set twice", name)
		}
		if problem := sheaf.WrongParameterValue(value); problem != "" {
			return nil, exit.Usagef("-param %s: the value %s", name, problem)
		}
		values[name] = value
	}
	return values, nil
}

// Apply returns the job with its parameters set, for a run that starts immediately.
func (f *Params) Apply(job *sheaf.Job) (*sheaf.Job, error) {
	values, err := f.Values()
	if err != nil {
		return nil, err
	}
	for _, p := range job.Parameters {
		if _, found := values[p.Name]; found && p.SetBy != "" {
			return nil, exit.Usagef("-param %s: the job is that of a run, which has its values already\nrun the jobspec instead", p.Name)
		}
	}
	filled, err := job.SetParameters(values)
	if err == nil {
		err = filled.MissingParameters()
	}
	if err != nil {
		return nil, exit.Usagef("%s", output.WithHint(err))
	}
	return filled, nil
}
