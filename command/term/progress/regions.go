package progress

import (
	"fmt"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// maxRegionLines is how many regions the live view of a run shows.
const maxRegionLines = 8

// regionLine describes a region's part of a run.
func regionLine(region sheaf.RunRegion, now time.Time) string {
	p := region.Partitions
	line := "region " + region.Name + ": "
	if p.Pending+p.Assigned+p.Running == 0 {
		line += output.PartitionCounts(p)
	} else {
		line += fmt.Sprintf("%s of %s done", phrase.Comma(output.Done(p)), phrase.Comma(p.Total))
		if n := p.Assigned + p.Running; n > 0 {
			line += fmt.Sprintf(", %s assigned", phrase.Comma(n))
		}
		if p.Failed > 0 {
			line += fmt.Sprintf(", %s failed", phrase.Comma(p.Failed))
		}
	}
	if region.FailedAttempts > 0 {
		line += fmt.Sprintf(", %s (the last: %s)", phrase.Count(region.FailedAttempts, "failed attempt"), phrase.Escape(region.LastFailure))
	}
	switch {
	case region.SilentSince != nil:
		line += ", silent for " + output.Duration(now.Sub(*region.SilentSince).Round(time.Second))
	case region.Slots > 0:
		line += ", capacity for " + phrase.Comma(region.Slots)
	}
	if region.GivenUp {
		line += ", given up"
	}
	if region.Problem != "" {
		line += ": " + phrase.Escape(region.Problem)
	}
	return line
}

// regionLines describes the regions of a run in at most limit lines.
func regionLines(s sheaf.RunSummary, limit int, now time.Time) []string {
	var lines []string
	for i, region := range s.Regions {
		if i == limit-1 && len(s.Regions) > limit {
			return append(lines, fmt.Sprintf("and %d more regions", len(s.Regions)-i))
		}
		lines = append(lines, regionLine(region, now))
	}
	return lines
}
