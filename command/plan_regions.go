package command

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// planRegions shows what each region would run of a job over several.
func (e *env) planRegions(ctx context.Context, client *api.Client, job *sheaf.Job) error {
	p := plan{Job: job.Name, Partitions: job.Count, Parameters: job.Parameters}
	var err error
	if p.Placement, err = client.Plan(ctx, *job); err != nil {
		return err
	}
	if job.Stands() {
		if p.Changes, err = standingChanges(ctx, client, job); err != nil {
			return err
		}
	}
	anywhere := 0
	if job.Split != nil {
		if anywhere, err = e.splitOver(ctx, job, p.Placement.Regions); err != nil {
			return err
		}
		p.Partitions = anywhere
		for _, r := range p.Placement.Regions {
			p.Partitions += r.Partitions
		}
	}
	if ok, err := e.shaped(p, job.Name); ok {
		if err == nil && p.Placement.Eligible == 0 {
			err = &outcome{code: ExitUnplaced}
		}
		return err
	}
	fmt.Fprintf(e.out, "job %q would run %s over %s\n",
		job.Name, counted(p.Partitions, "partition"), counted(len(p.Placement.Regions), "region"))
	e.planStarts(job, p.Changes)
	e.planParameters(job.Parameters)
	for _, r := range p.Placement.Regions {
		fmt.Fprintln(e.out, " ", planLine(r))
		for _, why := range r.Obstacles {
			if r.Problem == "" {
				fmt.Fprintln(e.out, "    excluded:", obstacle(why))
			}
		}
	}
	if anywhere > 0 {
		fmt.Fprintf(e.out, "  any of them: %s, where there is room\n", counted(anywhere, "partition"))
	}
	e.warnings(p.Placement)
	if p.Placement.Eligible == 0 {
		return unplaced(p.Placement)
	}
	return nil
}

// planLine describes the part of a region in the plan of a job.
func planLine(r api.PlanRegion) string {
	name := "region " + r.Name
	if r.Home {
		name += ", the home of the run"
	}
	about := ""
	if r.Estimated && r.Partitions > 0 {
		about = "about "
	}
	text := fmt.Sprintf("%s: %s%s", name, about, counted(r.Partitions, "partition"))
	if r.Problem != "" {
		return text + "; it gets none at present: " + printable(r.Problem)
	}
	return fmt.Sprintf("%s; %s can run it, with room for %s", text, counted(r.Eligible, "node"), humanize.Comma(int64(r.Slots)))
}

// splitOver counts the partitions that the regions would get from a split. Each region lists the inputs that only it can
// read. The home lists the others, whose partitions may run anywhere.
func (e *env) splitOver(ctx context.Context, job *sheaf.Job, regions []api.PlanRegion) (anywhere int, err error) {
	count := func(region, home string) (int, error) {
		own := *job
		own.Multiregion, own.Inputs, own.Trigger = nil, nil, nil // a trigger may name inputs of other regions
		for _, in := range job.Inputs {
			if in.Region == region {
				in.Region = ""
				own.Inputs = append(own.Inputs, in)
			}
		}
		if len(own.Inputs) == 0 {
			return 0, nil
		}
		if len(own.Inputs) < len(job.Inputs) { // the split applies to all inputs together, as in a run
			split := *job.Split
			split.AllowEmpty, own.Split = true, &split
			if split.BasePath == "" {
				split.BasePath = "/"
			}
		}
		client, err := e.clientIn(home)
		if err != nil {
			return 0, err
		}
		defer client.Close()
		total, err := client.Preview(ctx, api.PreviewRequest{Job: own, Limit: 1, Brief: true}, func(json.RawMessage) error { return nil })
		return total.Partitions, err
	}
	home := e.apiConfig().Region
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
	anywhere, err = count("", home)
	found := anywhere > 0 || slices.ContainsFunc(regions, func(r api.PlanRegion) bool { return r.Partitions > 0 || !r.Answers })
	if err == nil && !found && !job.Split.AllowEmpty {
		return 0, usage("the split matches no file in any region\ncorrect glob or base_path, or set allow_empty = true")
	}
	return anywhere, previewError(err)
}
