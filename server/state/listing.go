package state

import (
	"maps"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// A split over several regions lists the inputs in groups, one after the other: those that every region can read, and
// those of each region that reads its own. The groups have the order of the job. Each has a split of its own, and
// continues the manifest.

// Listing returns the region of the group that the run's split lists now or next, and whether it is the last one.
func (r *Run) Listing() (region string, last bool) {
	if r.Spread == nil || r.Partitions != nil {
		return "", true
	}
	all := shard.InputRegions(r.Job)
	i := min(int(r.Spread.Listed), len(all)-1)
	return all[i], i == len(all)-1
}

// Lister returns the region whose nodes run the split; "" means this one.
func (r *Run) Lister() string {
	if region, _ := r.Listing(); r.Spread != nil && region != r.Spread.Home {
		return region
	}
	return ""
}

// Unlisted returns the regions that still have to list inputs.
func (r *Run) Unlisted() []string {
	if r.Spread == nil || r.Job.Split == nil || r.Partitions != nil {
		return nil
	}
	all := shard.InputRegions(r.Job)
	return all[min(int(r.Spread.Listed), len(all)):]
}

// FirstListed returns the number of the first partition that the run's split creates.
func (r *Run) FirstListed() uint32 {
	switch {
	case r.Share != nil:
		return r.Share.First
	case r.Spread != nil && r.Spread.Chunks > 0:
		last := r.Manifest.Chunks[r.Spread.Chunks-1]
		return last.First + last.Count
	}
	return 0
}

// ResolvedJob returns the job with the results that its split has found for the inputs with latest.
func (r *Run) ResolvedJob() *sheaf.Job { return r.Job.WithResults(r.Manifest.Results) }

// LocalJob returns the job for the nodes of this region, without inputs that only other regions can read. For a split it has the inputs to
// be listed.
func (r *Run) LocalJob() *sheaf.Job {
	job := r.ResolvedJob()
	switch {
	case r.Spread == nil || job.Split == nil && (r.Partitions != nil || !job.Splits()):
		return job
	case job.Split == nil:
		clone := *job
		clone.Constraints = job.ConstraintsInAnyRegion()
		return &clone
	case r.Partitions == nil:
		region, _ := r.Listing()
		return shard.ListingJob(job, region)
	}
	clone := *job
	clone.Inputs, clone.Task.Env = job.InputsIn("", r.Spread.Home), r.envIn(r.Spread.Home)
	return &clone
}

// envIn returns the variables of the task in a region, with one for each input that it lacks: if that were unset, $SHEAF_INPUT_NAME/
// would be the root directory.
func (r *Run) envIn(region string) map[string]string {
	env := map[string]string{}
	for _, in := range r.Job.Inputs {
		if in.Region != "" && in.Region != region {
			env["SHEAF_INPUT_"+sheaf.VariableName(in.Name)] = "/nonexistent/input-of-region-" + in.Region
		}
	}
	maps.Copy(env, r.Job.Task.Env)
	return env
}
