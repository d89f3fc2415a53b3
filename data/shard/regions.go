package shard

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// InputRegions returns the regions that split the inputs of a job, in the order of their partitions. Each one splits only its own inputs.
// "" stands for the inputs that every region can read; the home splits them.
func InputRegions(job *sheaf.Job) []string {
	job = job.WithoutBroadcasts()
	if len(job.Inputs) == 0 || job.Split != nil && job.Split.Columns() != nil { // every partition gets all inputs
		return []string{""}
	}
	var regions []string
	for _, in := range job.Inputs {
		if !slices.Contains(regions, in.Region) {
			regions = append(regions, in.Region)
		}
	}
	return regions
}

// ListingJob returns a job that only splits the inputs of a region, and adds the broadcast ones to their shards. Whether an empty split is
// allowed is decided once all inputs are listed.
func ListingJob(job *sheaf.Job, region string) *sheaf.Job {
	clone, split := *job, *job.Split
	split.AllowEmpty = true
	if split.BasePath == "" && split.Combine == nil && len(job.WithoutBroadcasts().Inputs) > 1 {
		split.BasePath = "/" // the default for several inputs, although the region may list only one
	}
	clone.Split, clone.Multiregion = &split, nil
	clone.Inputs = append(job.WithoutBroadcasts().InputsIn(region), job.Broadcasts()...)
	clone.Constraints = job.ConstraintsInAnyRegion()
	return &clone
}

// CheckRegions returns an error if the split of an otherwise valid job cannot work, because each region splits its inputs separately.
func CheckRegions(job *sheaf.Job) *sheaf.Error {
	job = job.WithoutBroadcasts()
	regions := InputRegions(job)
	if job.Split == nil || len(regions) == 1 {
		return nil
	}
	rule, found := compile(job)
	if len(found) > 0 {
		return nil // Check reports them
	}
	for _, region := range regions {
		inputs := job.InputsIn(region)
		if slices.ContainsFunc(inputs, func(in sheaf.Input) bool { return !slices.Contains(rule.inputsOutsideBase, in.Name) }) {
			continue
		}
		which := "of region " + region
		if region == "" {
			which = "without a region"
		}
		return sheaf.Invalid.Errorf("base_path %q covers none of the inputs %s, which are split separately", rule.base, which).
			WithField("split.base_path").
			WithHint(fmt.Sprintf("remove them, or choose a base_path that also covers %q", inputs[0].Mount))
	}
	// A region stages such a directory with both kinds of inputs, but each kind was listed without the other.
	if dir := mixedAtom(job, rule); dir != "" {
		return sheaf.Invalid.Errorf("the glob makes one atom of inputs with and without a region, in directory %q", dir).
			WithField("split.glob").
			WithHint("write a glob that matches the mounts or what is below them, or give each of these inputs a region")
	}
	return nil
}

// mixedAtom returns a directory that is an atom or within one, and that contains inputs with and without a region, or "".
func mixedAtom(job *sheaf.Job, rule *Rule) string {
	inputs := slices.SortedFunc(slices.Values(job.Inputs), func(a, b sheaf.Input) int { return strings.Compare(a.Mount+"/", b.Mount+"/") })
	for i, in := range inputs[1:] {
		dir := inputs[i].Mount
		for path.Dir(dir) != dir && !strings.HasPrefix(in.Mount+"/", dir+"/") {
			dir = path.Dir(dir)
		}
		if (in.Region == "") != (inputs[i].Region == "") && rule.Encloses(dir) {
			return dir
		}
	}
	return ""
}
