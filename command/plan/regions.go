package plan

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/sheaf"
)

// printRegions prints what each region would run of a job over several.
func (p *Planner) printRegions(placement api.PlanReply, unpinned int) error {
	for _, r := range placement.Regions {
		p.UI.Println(" ", regionLine(r))
		for _, reason := range r.Obstacles {
			if r.Problem == "" {
				p.UI.Println("    excluded:", formatObstacle(reason))
			}
		}
	}
	if unpinned > 0 {
		p.UI.Printf("  any of them: %s, wherever there is capacity\n", output.Count(unpinned, "partition"))
	}
	p.UI.WarnEscaped(placement.Warnings...)
	return CheckPlacement(placement)
}

// regionLine describes a region's part of a plan.
func regionLine(r api.PlanRegion) string {
	name := "region " + r.Name
	if r.Home {
		name += ", the home of the run"
	}
	qualifier := ""
	if r.Estimated && r.Partitions > 0 {
		qualifier = "about "
	}
	line := fmt.Sprintf("%s: %s%s", name, qualifier, output.Count(r.Partitions, "partition"))
	if r.Problem != "" {
		return line + "; it gets none at present: " + output.Escape(r.Problem)
	}
	return fmt.Sprintf("%s; %s can run it, with capacity for %s", line, output.Count(r.Eligible, "node"), output.Comma(r.Slots))
}

// splitByRegion counts the partitions that the regions would get from a split. Each region lists the inputs that only it can
// read. The home lists the others, whose partitions may run anywhere.
func (p *Planner) splitByRegion(ctx context.Context, job *sheaf.Job, regions []api.PlanRegion) (unpinned int, err error) {
	count := func(region, home string) (int, error) {
		regional := *job
		regional.Multiregion, regional.Inputs, regional.Trigger = nil, nil, nil // a trigger may name inputs of other regions
		for _, in := range job.Inputs {
			if in.Region == region {
				in.Region = ""
				regional.Inputs = append(regional.Inputs, in)
			}
		}
		if len(regional.Inputs) == 0 {
			return 0, nil
		}
		if len(regional.Inputs) < len(job.Inputs) { // the split applies to all inputs together, as in a run
			split := *job.Split
			split.AllowEmpty, regional.Split = true, &split
			if split.BasePath == "" {
				split.BasePath = "/"
			}
		}
		client, err := p.Conn.RegionClient(home)
		if err != nil {
			return 0, err
		}
		defer client.Close()
		total, err := client.Preview(ctx, api.PreviewRequest{Job: regional, Limit: 1, Brief: true}, func(json.RawMessage) error {
			return nil
		})
		return total.Partitions, err
	}
	home := p.Conn.Config().Region
	for i := range regions {
		r := &regions[i]
		if r.Home {
			home = r.Name
		}
		if !r.Answers {
			continue
		}
		if r.Partitions, err = count(r.Name, r.Name); err != nil {
			return 0, previewError(err)
		}
	}
	unpinned, err = count("", home)
	found := unpinned > 0 || slices.ContainsFunc(regions, func(r api.PlanRegion) bool { return r.Partitions > 0 || !r.Answers })
	if err == nil && !found && !job.Split.AllowEmpty {
		return 0, exit.Usagef("the split matches no file in any region\ncorrect glob or base_path, or set allow_empty = true")
	}
	return unpinned, previewError(err)
}
