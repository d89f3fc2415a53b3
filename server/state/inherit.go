package state

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// ReadBy returns the run whose result an input of r reads, or "".
func (r *Run) ReadBy(input string) sheaf.RunID {
	for _, in := range r.Job.Inputs {
		if id, _, ok := sheaf.CutResult(in.Source); ok && in.Name == input {
			return sheaf.RunID(id)
		}
	}
	return ""
}

// HasValuesFor reports whether an input of a job may read the result of r: r has the values that the start has given to the parameters
// which come from that input.
func (r *Run) HasValuesFor(job *sheaf.Job, input string) bool {
	return !slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool {
		if p.From != input || p.Value == nil {
			return false
		}
		value, ok := r.Job.Params().Get(p.Name)
		return !ok || value != *p.Value
	})
}

// Inherit returns the job with values for its parameters that have from, and with those inputs pinned to runs. If the start has given such
// a value, the input reads the newest result that has it.
func (s *Snapshot) Inherit(job *sheaf.Job) (*sheaf.Job, error) {
	inherits := func(p sheaf.JobParameter) bool { return p.From != "" && p.SetBy == "" }
	if !slices.ContainsFunc(job.Parameters, inherits) {
		return job, nil
	}
	pinned, _, err := s.Pinned(*job)
	if err != nil {
		return nil, err
	}
	out := *job
	out.Inputs, out.Parameters = slices.Clone(job.Inputs), slices.Clone(job.Parameters)
	for i, p := range job.Parameters {
		k := slices.IndexFunc(job.Inputs, func(in sheaf.Input) bool { return in.Name == p.From })
		if !inherits(p) || k < 0 {
			continue
		}
		name, output, _ := sheaf.CutResult(job.Inputs[k].Source)
		newest, _, _ := sheaf.CutResult(pinned.Inputs[k].Source)
		r := s.Run(sheaf.RunID(newest))
		if r == nil || !r.HasValuesFor(job, p.From) {
			r = s.resultWithValues(name, job, p.From)
		}
		if r == nil {
			return nil, NoResultWithValues(name, job)
		}
		out.Inputs[k].Source = sheaf.ResultURL(string(r.ID), output)
		switch value, ok := r.Job.Params().Get(p.Name); {
		case ok && p.Value == nil:
			out.Parameters[i].Value, out.Parameters[i].SetBy = &value, sheaf.SetByInput
		case !ok && p.Default == nil:
			return nil, sheaf.Invalid.Errorf("run %s, which input %q reads, has no parameter %q", r.ID, p.From, p.Name).
				WithField("parameters").WithHintf("add the parameter to job %q, or give it a default here", r.Job.Name)
		}
	}
	return &out, nil
}

func (s *Snapshot) resultWithValues(name string, job *sheaf.Job, input string) *Run {
	for r := range s.NewestRuns(job.Namespace, name) {
		if r.Complete() && !r.Job.Trial && r.HasValuesFor(job, input) {
			return r
		}
	}
	return nil
}

// NoResultWithValues returns the error for a start of job whose values no result of another job has.
func NoResultWithValues(name string, job *sheaf.Job) error {
	return sheaf.Invalid.Errorf("job %q has no result for %s", name, job.Params()).WithField("params").
		WithHint("run that job with these values first")
}

// PinInherited returns the job with the inputs that its parameters come from pinned like those of a run, if that exists. So a repeated
// submission gets the same values, even if there are newer results by now.
func (s *Snapshot) PinInherited(job *sheaf.Job, id sheaf.RunID) *sheaf.Job {
	r := s.Run(id)
	if r == nil {
		return job
	}
	out := *job
	out.Inputs = slices.Clone(job.Inputs)
	for i, in := range job.Inputs {
		name, output, _ := sheaf.CutResult(in.Source)
		read := s.Run(r.ReadBy(in.Name))
		if read != nil && read.Job.Name == name && job.InheritsFrom(in.Name) {
			out.Inputs[i].Source = sheaf.ResultURL(string(read.ID), output)
		}
	}
	return &out
}
