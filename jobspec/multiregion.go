package jobspec

import (
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// multiregion reads the multiregion block.
func (b *block) multiregion(m *sheaf.Multiregion) {
	b.eachBlock("region", "regions", 1, func(in *block) {
		r := sheaf.RegionCount{Name: in.label}
		in.intArg("count", &r.Count)
		in.reportUnknown()
		m.Regions = append(m.Regions, r)
	})
	b.stringArg("unreachable", &m.Unreachable)
	b.durationArg("grace", &m.Grace)
	b.reportUnknown()
}

// multiregionDefaults sets the defaults of the block. The shares of the regions add up to the job's count.
func multiregionDefaults(j *sheaf.Job, isSet func(string) bool) {
	m := j.Multiregion
	setDefault(isSet, "multiregion.unreachable", &m.Unreachable, sheaf.UnreachableFail)
	setDefault(isSet, "multiregion.grace", &m.Grace, defaultGrace)
	if m.HasShares() && j.Split == nil && !isSet("count") {
		j.Count = 0
		for _, r := range m.Regions {
			j.Count += r.Count
		}
	}
}

func (c *checker) multiregion(j *sheaf.Job) {
	m := j.Multiregion
	if len(m.Regions) == 0 {
		c.fail("multiregion.regions", "multiregion names no region", "1 or more", `write region "NAME" { }`)
	}
	var names []string
	total := 0
	if len(m.Regions) > maxRegions {
		c.fail("multiregion.regions", fmt.Sprintf("multiregion names %d regions", len(m.Regions)), fmt.Sprint(maxRegions), "split the job")
	}
	for i, r := range m.Regions {
		path := fmt.Sprintf("multiregion.regions[%d]", i)
		c.name(path+".name", "region", r.Name)
		if r.Name == "global" {
			c.fail(path+".name", `region "global" is ambiguous: every cluster calls itself that by default`, "",
				"write its name in the federation: `agent region list` shows it")
		}
		if m.HasShares() && r.Count == 0 {
			c.fail(path+".count", fmt.Sprintf("region %s has no count, and others have", quoted(r.Name)), "",
				"give every region a count, or only the job")
		} else if r.Count != 0 {
			c.intValue(path+".count", "count", r.Count)
		}
		total += r.Count
		names = append(names, r.Name)
	}
	c.unique("multiregion.regions", "region", names)
	c.oneOf("multiregion.unreachable", "unreachable", m.Unreachable, sheaf.UnreachableFail, sheaf.UnreachableWait, sheaf.UnreachableMove,
		sheaf.UnreachableSkip)
	c.duration("multiregion.grace", "grace", m.Grace, minGrace, maxGrace)
	switch {
	case j.Type == sheaf.JobOps:
		c.fail("multiregion", `a job of type "ops" runs in one region`, "", "submit it to each region: agent job run -region NAME")
	case j.Split != nil && m.HasShares():
		c.fail("multiregion.regions", "regions have a count, and the job has a split, which makes the partitions from the files", "",
			"leave count out of the regions")
	case m.HasShares() && j.Count != total:
		c.fail("count", fmt.Sprintf("count is %d, and the regions have %d partitions together", j.Count, total), "",
			"leave count out of the job")
	}
	if j.Split != nil && j.Split.Combine != nil && len(shard.InputRegions(j)) > 1 {
		c.fail("split.combine", "combine does not work for inputs of different regions", "",
			"give all inputs the same region, or leave region out of all of them")
	}
}

// inputRegions checks the regions of inputs.
func (c *checker) inputRegions(j *sheaf.Job) {
	for i, in := range j.Inputs {
		path := fmt.Sprintf("inputs[%d].region", i)
		switch {
		case in.Region == "":
		case j.Multiregion == nil:
			c.fail(path, fmt.Sprintf("input %s names a region, and the job has no multiregion block", quoted(in.Name)), "",
				fmt.Sprintf("add a multiregion block with region %s { }", quoted(in.Region)))
		case !slices.ContainsFunc(j.Multiregion.Regions, func(r sheaf.RegionCount) bool { return r.Name == in.Region }):
			c.fail(path, fmt.Sprintf("the multiregion block does not list region %s", quoted(in.Region)), "",
				fmt.Sprintf("add region %s { } to it", quoted(in.Region)))
		case in.Broadcast:
			c.fail(path, fmt.Sprintf("every partition reads broadcast input %s, so its files would leave region %s", quoted(in.Name),
				quoted(in.Region)), "", "leave out region")
		case in.Upload || scheme(in.Source) == "upload" || scheme(in.Source) == "job":
			c.fail(path, fmt.Sprintf("input %s is an upload or a result, and those belong to the home of the run", quoted(in.Name)), "",
				"leave out region")
		case j.Split == nil:
			c.fail(path, fmt.Sprintf("every partition of a job with count reads input %s, in every region", quoted(in.Name)), "",
				"add a split, or leave out region")
		case j.Split.Columns() != nil:
			c.fail(path, fmt.Sprintf("every row and combination reads input %s, in every region", quoted(in.Name)), "", "leave out region")
		}
	}
	if len(c.errs) > 0 { // CheckRegions needs valid mounts
		return
	}
	if err := shard.CheckRegions(j); err != nil {
		c.errs = append(c.errs, err)
	}
}

func (w *writer) multiregion(m *sheaf.Multiregion) {
	w.open("multiregion", "")
	for _, r := range m.Regions {
		w.open("region", r.Name)
		w.intArg("count", r.Count, 0)
		w.close()
	}
	w.stringArg("unreachable", m.Unreachable, sheaf.UnreachableFail)
	w.durationArg("grace", m.Grace, defaultGrace)
	w.close()
}

const (
	defaultGrace = sheaf.Duration(5 * time.Minute)
	minGrace     = 5 * time.Second
	maxGrace     = 30 * 24 * time.Hour
	maxRegions   = 64 // as in a federation
)
