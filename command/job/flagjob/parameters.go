package flagjob

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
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

// ApplyAll is like Apply for the jobs of a file. Each gets the values of the parameters that it declares.
func (f *Params) ApplyAll(jobs []*sheaf.Job) ([]*sheaf.Job, error) {
	if _, err := f.Values(); err != nil {
		return nil, err
	}
	declares := func(job *sheaf.Job, assignment string) bool {
		return slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool { return p.Name == assignedName(assignment) })
	}
	for _, a := range f.Assignments {
		if !slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return declares(job, a) }) {
			return nil, exit.Usagef("-param %s: no job declares this parameter\nto set a variable, write -var", assignedName(a))
		}
	}
	filled := make([]*sheaf.Job, len(jobs))
	for i, job := range jobs {
		own := Params{slices.DeleteFunc(slices.Clone(f.Assignments), func(a string) bool { return !declares(job, a) })}
		var err error
		if filled[i], err = own.Apply(job); err != nil {
			return nil, err
		}
	}
	return filled, nil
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
		return nil, exit.Usagef("%s", phrase.WithHint(err))
	}
	return filled, nil
}
