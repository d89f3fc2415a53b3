package state

import "github.com/sheaf-run/agent/sheaf"

// Keep returns how many finished runs of a job are kept regardless of the servers' retention, according to its latest version; 0 if it has
// no keep.
func (s *Snapshot) Keep(namespace, name string) int {
	keep, since := 0, uint64(0)
	for r := range s.RunsOfJob(namespace, name) { // oldest first
		if r.Share == nil && !r.Job.Trial {
			keep, since = r.Job.Keep, r.Created
		}
	}
	if x := s.Standing(namespace, name); x != nil && x.Version > since {
		keep = x.Job().Keep
	}
	return keep
}

// AwaitsRecovery reports whether a run is needed to detect later that its standing job has recovered: it failed, and no run of the job has
// ended since.
func (s *Snapshot) AwaitsRecovery(r *Run) bool {
	if r.Status != sheaf.RunFailed || !r.Job.Notifies(sheaf.NotifyRecovered) || s.Standing(r.Job.Namespace, r.Job.Name) == nil {
		return false
	}
	for x := range s.RunsOfJob(r.Job.Namespace, r.Job.Name) {
		hasEnded := x.Status == sheaf.RunFailed || x.Status == sheaf.RunSucceeded
		if x.ID != r.ID && x.Share == nil && !x.Job.Trial && hasEnded && x.EndedMs >= r.EndedMs {
			return false
		}
	}
	return true
}
