package state

import (
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// A split over several regions lists the inputs in groups, one after the other: those that every region can read, and
// those of each region that reads its own. The groups have the order of the job. Each has a split of its own, and
// continues the manifest.

// listingGroups returns the regions of the groups. "" means inputs that every region can read; the home lists them.
func listingGroups(job *sheaf.Job) []string {
	if job.Split != nil && job.Split.Columns() != nil { // every partition gets all inputs
		return []string{""}
	}
	var list []string
	for _, in := range job.Inputs {
		if !slices.Contains(list, in.Region) {
			list = append(list, in.Region)
		}
	}
	if list == nil {
		return []string{""}
	}
	return list
}

// Listing returns the region of the group that the run's split lists now or next, and whether it is the last one.
func (r *Run) Listing() (region string, last bool) {
	if r.Spread == nil || r.Partitions != nil {
		return "", true
	}
	all := listingGroups(r.Job)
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
	all := listingGroups(r.Job)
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

// LocalJob returns the job for the nodes of this region, without inputs that only other regions can read. For a split it has the inputs to
// be listed.
func (r *Run) LocalJob() *sheaf.Job {
	switch {
	case r.Spread == nil || r.Job.Split == nil:
		return r.Job
	case r.Partitions == nil:
		region, _ := r.Listing()
		return listingJob(r.Job, region)
	}
	clone := *r.Job
	clone.Inputs = r.Job.InputsIn("", r.Spread.Home)
	return &clone
}

// listingJob returns a job that only lists the inputs of a region. Whether an empty listing is allowed is decided once all inputs are
// listed.
func listingJob(job *sheaf.Job, region string) *sheaf.Job {
	clone, split := *job, *job.Split
	split.AllowEmpty = true
	if split.BasePath == "" && split.Combine == nil && len(job.Inputs) > 1 {
		split.BasePath = "/" // the default for several inputs, although the region may list only one
	}
	clone.Split, clone.Inputs, clone.Multiregion = &split, job.InputsIn(region), nil
	return &clone
}

// ListingJSON returns the job for another region that lists its inputs.
func (r *Run) ListingJSON(region string) []byte {
	clone, lists := r.Job.ShareOf(region, 0), listingJob(r.Job, region)
	clone.Split, clone.Inputs, clone.Retry = lists.Split, lists.Inputs, lists.Retry
	b, err := json.Marshal(clone)
	must(err) // the job was decoded from JSON
	return b
}
