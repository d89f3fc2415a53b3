package command

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
)

// timelineWidth is the width of a lane in characters.
const timelineWidth = 60

func jobTimeline(e *env) *cobra.Command {
	return runIDCommand(e, "timeline JOB", "Show when partitions ran on each node",
		"Draws a line for each node: the taller a bar, the more partitions ran there at that time. It includes\n"+
			"running partitions and the latest attempt of each ended one.",
		func(ctx context.Context, client *api.Client, run string) error {
			timeline, _, err := client.Timeline(ctx, run, 0, api.Read{})
			if err != nil {
				return err
			}
			if ok, err := e.ui.Encode(timeline); ok {
				return err
			}
			return printTimeline(e.ui, timeline)
		})
}

func printTimeline(ui *output.UI, timeline api.Timeline) error {
	if timeline.Start == nil {
		ui.Hintf("no partition is running or has run to its end")
		return nil
	}
	peak := 1
	counts := make([][]int, len(timeline.Lanes))
	for i, lane := range timeline.Lanes {
		counts[i] = attemptsPerColumn(timeline, lane)
		peak = max(peak, slices.Max(counts[i]))
	}
	start, end := timeline.Start.Local(), timeline.End.Local()
	ui.Printf("%s to %s, %s; a full bar means %s within its time\n", start.Format(time.DateTime), end.Format(time.TimeOnly),
		output.Duration(end.Sub(start)), phrase.Count(peak, "partition"))
	rows := [][]string{{"NODE", "ENDED", "FAILED", "NOW", ""}}
	for i, lane := range timeline.Lanes {
		rows = append(rows, []string{cmp.Or(lane.Name, output.NodeID(lane.Node)), strconv.Itoa(lane.Ended),
			strconv.Itoa(lane.Failed), strconv.Itoa(lane.Now), "|" + sparkline(counts[i], peak) + "|"})
	}
	if err := ui.Table(rows); err != nil {
		return err
	}
	if timeline.Others > 0 {
		ui.Hintf("%s ran on other nodes", phrase.Count(timeline.Others, "partition"))
	}
	return nil
}

// attemptsPerColumn returns how many attempts of a lane ran within each column, concurrently or one after another. A large run has only
// counts by bucket; a column then shows its fullest bucket.
func attemptsPerColumn(t api.Timeline, lane api.TimelineLane) []int {
	counts := make([]int, timelineWidth)
	if t.BucketMs > 0 {
		for i, n := range lane.Busy {
			slot := i * timelineWidth / len(lane.Busy)
			counts[slot] = max(counts[slot], n)
		}
		return counts
	}
	span := max(t.End.Sub(*t.Start).Milliseconds(), 1)
	for _, attempt := range lane.Tries {
		first := int(attempt.StartMs * timelineWidth / (span + 1))
		last := int((attempt.StartMs + attempt.DurationMs) * timelineWidth / (span + 1))
		for i := first; i <= min(last, timelineWidth-1); i++ {
			counts[i]++
		}
	}
	return counts
}

// sparkline draws numbers from 0 to peak as characters of different heights.
func sparkline(counts []int, peak int) string {
	const levels = " ▁▂▃▄▅▆▇█"
	runes := []rune(levels)
	var b strings.Builder
	for _, count := range counts {
		level := (count*(len(runes)-1) + peak - 1) / peak // rounded up, so that any count above 0 is visible
		b.WriteRune(runes[level])
	}
	return b.String()
}
