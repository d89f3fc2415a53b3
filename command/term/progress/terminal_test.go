package progress

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLiveLinesFit: no line is empty or as wide as the terminal, and there are at most six and one for each
// region, whatever the width and the summary.
func TestLiveLinesFit(t *testing.T) {
	ui := &output.UI{}
	now := time.Unix(1000, 0)
	started := now.Add(-time.Minute)
	low, high := sheaf.Duration(time.Minute), sheaf.Duration(time.Hour)
	slow := make([]sheaf.Partition, 5)
	for i := range slow {
		slow[i] = sheaf.Partition{Index: 1_000_000 + i, Started: &started}
	}
	full := sheaf.RunSummary{
		RunStub: sheaf.RunStub{ID: sheaf.RunID(strings.Repeat("x", 64)), Status: sheaf.RunRunning, Partitions: sheaf.PartitionCounts{
			Total: 10_000_000, Running: 3_000_000, Succeeded: 2_000_000, Failed: 1_000_000, Reused: 1_000_000, Cancelled: 500_000,
			Pending: 2_500_000,
		}},
		Rate: 12345.6, Bytes: 1 << 50, ETALow: &low, ETAHigh: &high, Slowest: slow,
		Waiting: []string{strings.Repeat("no node can take it\x1b ", 20)},
	}
	spread := full
	for i := range 2 * maxRegionLines {
		spread.Regions = append(spread.Regions, sheaf.RunRegion{Name: fmt.Sprintf("region-%d", i), Partitions: full.Partitions,
			SilentSince: &started, GivenUp: true, Problem: strings.Repeat("no image\x1b ", 20)})
	}
	for name, s := range map[string]sheaf.RunSummary{
		"nothing yet": {},
		"pending":     {RunStub: sheaf.RunStub{ID: "a", Status: sheaf.RunPending}},
		"begun":       {RunStub: sheaf.RunStub{ID: "a", Status: sheaf.RunRunning, Partitions: sheaf.PartitionCounts{Total: 1, Running: 1}}},
		"everything":  full,
		"regions":     spread,
	} {
		for _, width := range []int{20, 40, 60, 80, 200} {
			lines := Lines(ui, s, width, now)
			if limit := maxLines + min(len(s.Regions), maxRegionLines); len(lines) == 0 || len(lines) > limit {
				t.Errorf("%s at %d columns: got %d lines, want 1 to %d", name, width, len(lines), limit)
			}
			for _, line := range lines {
				if n := utf8.RuneCountInString(line); n >= width || n == 0 && s.ID != "" || strings.ContainsAny(line, "\x1b\n") {
					t.Errorf("%s at %d columns: got line %q, want a shorter one without control characters", name, width, line)
				}
			}
		}
	}
}

// TestBarShares: a bar shows the shares, and is never wider than its columns.
func TestBarShares(t *testing.T) {
	ui := &output.UI{}
	got := barLine(ui, sheaf.RunSummary{RunStub: sheaf.RunStub{ID: "a", Status: sheaf.RunMerging,
		Partitions: sheaf.PartitionCounts{Total: 8, Succeeded: 2, Reused: 1, Failed: 1, Running: 2, Pending: 2}}}, 79)
	want := "a  " + strings.Repeat("█", 10) + strings.Repeat("▓", 5) + strings.Repeat("▒", 5) + strings.Repeat("░", 10) +
		strings.Repeat("·", 10) + "  4 of 8  merging"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
