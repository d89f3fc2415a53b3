package plan

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/phrase"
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
		p.UI.Printf("  any of them: %s, wherever there is capacity\n", phrase.Count(unpinned, "partition"))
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
	line := fmt.Sprintf("%s: %s%s", name, qualifier, phrase.Count(r.Partitions, "partition"))
	if r.Problem != "" {
		return line + "; it gets none at present: " + phrase.Escape(r.Problem)
	}
	return fmt.Sprintf("%s; %s can run it, with capacity for %s", line, phrase.Count(r.Eligible, "node"), phrase.Comma(r.Slots))
}

// splitByRegion counts the partitions that the regions would get from a split. Each region lists the inputs that only it can
// read. The home lists the others, whose partitions may run anywhere.
func (p *Planner) splitByRegion(ctx context.Context, job *sheaf.Job, regions []api.PlanRegion) (unpinned int, err error) {
	count := func(region, via string) (int, error) {
		total, err := p.previewRegion(ctx, api.PreviewRequest{Job: *job, Limit: 1, Brief: true}, region, via,
			func(json.RawMessage) error { return nil })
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
			return 0, previewError(fmt.Errorf("region %s: %w", r.Name, err))
		}
	}
	unpinned, err = count("", home)
	found := unpinned > 0 || slices.ContainsFunc(regions, func(r api.PlanRegion) bool { return r.Partitions > 0 || !r.Answers })
	if err == nil && !found && !job.Split.AllowEmpty {
		return 0, noMatchError()
	}
	return unpinned, previewError(err)
}

func noMatchError() error {
	return exit.Usagef("the split matches no file in any region\ncorrect glob or base_path, or set allow_empty = true")
}

// previewRegion previews the split of those inputs of a job that name a region. via is the region that lists them.
func (p *Planner) previewRegion(ctx context.Context, req api.PreviewRequest, region, via string,
	each func(json.RawMessage) error) (api.PreviewTotal, error) {
	listing := shard.ListingJob(&req.Job, region)
	if !slices.Contains(shard.InputRegions(&req.Job), region) {
		return api.PreviewTotal{}, nil
	}
	if len(listing.Inputs) == len(req.Job.Inputs) { // the region explains why nothing matches
		listing.Split = req.Job.Split
	}
	listing.Trigger = nil // it may name inputs of other regions
	if region != "" {     // they change no partition, and that region may read the uploads and results of the home only for a run
		listing = listing.WithoutBroadcasts()
		listing.Task.Workspace = nil
	}
	req.Job = *listing
	client, err := p.Conn.RegionClient(via)
	if err != nil {
		return api.PreviewTotal{}, err
	}
	defer client.Close()
	return client.Preview(ctx, req, each)
}

// previewAll is [api.Client.Preview] for inputs in any regions. It numbers the partitions as a run does.
func (p *Planner) previewAll(ctx context.Context, req api.PreviewRequest, each func(json.RawMessage) error) (api.PreviewTotal, error) {
	regions := shard.InputRegions(&req.Job)
	if slices.Equal(regions, []string{""}) {
		return p.Client.Preview(ctx, req, each)
	}
	var total api.PreviewTotal
	for _, region := range regions {
		index := total.Partitions
		part, err := p.previewRegion(ctx, req, region, cmp.Or(region, p.Conn.Config().Region), func(raw json.RawMessage) error {
			index++
			if req.Limit > 0 && index > req.Limit {
				return nil
			}
			_, rest, _ := bytes.Cut(raw, []byte(",")) // the index comes first
			return each(fmt.Appendf(nil, `{"index":%d,%s`, index-1, rest))
		})
		if err != nil && region != "" {
			err = fmt.Errorf("region %s: %w", region, err)
		}
		if err != nil {
			return total, err
		}
		addTotal(&total, part)
	}
	if total.Partitions == 0 && !req.Job.Split.AllowEmpty {
		return total, noMatchError()
	}
	return total, nil
}

func addTotal(total *api.PreviewTotal, part api.PreviewTotal) {
	isSmaller := part.Partitions > 0 && part.SmallestBytes < total.SmallestBytes
	if total.Partitions == 0 || isSmaller {
		total.SmallestBytes = part.SmallestBytes
	}
	total.LargestBytes = max(total.LargestBytes, part.LargestBytes)
	total.Partitions += part.Partitions
	total.Atoms += part.Atoms
	total.Bytes += part.Bytes
	total.Listed += part.Listed
	total.Warnings = append(total.Warnings, part.Warnings...)
}
