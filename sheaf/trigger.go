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
