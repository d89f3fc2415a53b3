package sheaf

import "slices"

// ReadsLatest reports whether the job has an input with [Input.Latest].
func (j *Job) ReadsLatest() bool {
	return slices.ContainsFunc(j.Inputs, func(in Input) bool { return in.Latest })
}

// WithResults returns the job with values for [Input.Result], by the names of the inputs. Without any it returns the job itself.
func (j *Job) WithResults(results map[string]string) *Job {
	if len(results) == 0 {
		return j
	}
	clone := *j
	clone.Inputs = slices.Clone(j.Inputs)
	for i, in := range clone.Inputs {
		if result := results[in.Name]; result != "" {
			clone.Inputs[i].Result = result
		}
	}
	return &clone
}

// PublishedOutputs returns the names of the outputs that the job publishes. It must have a publish block.
func (j *Job) PublishedOutputs() (names []string) {
	for _, o := range j.Results() {
		if !j.Publish.IsSelective() || slices.Contains(*j.Publish.Outputs, o.Name) {
			names = append(names, o.Name)
		}
	}
	return names
}

// IsSelective reports whether there is a publish block that names its outputs. The list is a pointer so that blocks stay comparable.
func (p *Publish) IsSelective() bool { return p != nil && p.Outputs != nil }
