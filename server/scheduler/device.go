package scheduler

import "fmt"

// penalizeBusyDevices lowers the preference of candidates on which other runs use the devices that the job needs, and returns the reasons.
// Work that is placed there anyway is queued on the node.
func penalizeBusyDevices(r *Request, candidates []candidate) []Reason {
	need := r.Job.Task.Resources.Devices
	if len(need) == 0 || r.Kind == Split || r.Kind == Merge {
		return nil
	}
	var list reasonSet
	for i := range candidates {
		c := &candidates[i]
		for _, d := range need {
			total, used := 0, c.DevicesInUse[d.Kind()]
			for _, x := range c.Devices() {
				if x.Kind == d.Kind() {
					total += x.Count
				}
			}
			if used > 0 && total-used < d.Count {
				c.preference -= avoidPenalty
				list.add(Full, fmt.Sprintf("%d of its %d %s are in use by other runs: work waits there for its turn",
					min(used, total), total, d.Kind()), c.ID)
				break
			}
		}
	}
	return list.reasons()
}
