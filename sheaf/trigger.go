package sheaf

import "slices"

// Follows returns the jobs whose new results start this job, as its inputs name them.
func (j *Job) Follows() []string {
	var names []string
	for _, in := range j.Inputs {
		producer, _, ok := CutResult(in.Source)
		if ok && j.Trigger != nil && slices.Contains(j.Trigger.OnChange, in.Name) && !slices.Contains(names, producer) {
			names = append(names, producer)
		}
	}
	return names
}

// FollowsOnly reports whether the job has a trigger, and only results of other jobs are in its on_change.
func (j *Job) FollowsOnly() bool {
	return j.Trigger != nil && !slices.ContainsFunc(j.Inputs, func(in Input) bool {
		_, _, isResult := CutResult(in.Source)
		return !isResult && slices.Contains(j.Trigger.OnChange, in.Name)
	})
}
