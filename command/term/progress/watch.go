// Package progress follows a run: it shows its progress, streams the output of its tasks, and summarizes how it ended.
package progress

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// terminalRefresh is how often a terminal updates numbers that are not in the replicated state, such as rates.
	terminalRefresh = 500 * time.Millisecond
	// lineRefresh is the interval between progress lines without a terminal.
	lineRefresh = 10 * time.Second

	// pollInterval is the minimum interval between reads, because a run may change thousands of times a second. The first
	// fastPolls are not throttled, so that the end of a short run is seen immediately. Near the end the interval shrinks to
	// delayPerPartition for each unfinished partition.
	pollInterval      = 100 * time.Millisecond
	fastPolls         = 8
	delayPerPartition = 200 * time.Microsecond
)

// display shows the progress of a run.
type display interface {
	update(sheaf.RunSummary)
	close()
}

// Watch shows the progress of a run until it ends, and returns its last summary.
func Watch(ctx context.Context, ui *output.UI, c *api.Client, run string) (sheaf.RunSummary, error) {
	d, refresh := newDisplay(ui)
	return poll(ctx, c, run, d, refresh)
}

// poll updates a display until the run ends. Without a leader or a connection, it retries.
func poll(ctx context.Context, c *api.Client, run string, d display, refresh time.Duration) (sheaf.RunSummary, error) {
	defer d.close()
	var index uint64
	var lastPoll time.Time
	var retrier Retrier
	interval := pollInterval
	for polls := 0; ; polls++ {
		delay := interval - time.Since(lastPoll)
		if polls >= fastPolls && delay > 0 {
			_ = wait.Sleep(ctx, delay) // the next read reports the cancellation
		}
		lastPoll = time.Now()
		s, meta, err := c.Summary(ctx, run, api.Read{Index: index, Wait: refresh})
		switch {
		case ctx.Err() != nil:
			return s, ctx.Err()
		case sheaf.ClassOf(err) == sheaf.Unavailable && retrier.Again(ctx):
			continue
		case err != nil:
			return s, cmp.Or(ctx.Err(), err)
		}
		retrier.Reset()
		index = meta.Index
		run = string(s.ID) // a job's name would soon mean a newer run
		if p := s.Partitions; p.Total > 0 {
			interval = min(pollInterval, time.Duration(p.Pending+p.Assigned+p.Running)*delayPerPartition)
		}
		d.update(s)
		if s.Status.Terminal() {
			return s, nil
		}
	}
}

// newDisplay returns the display that suits the output, and its refresh interval.
func newDisplay(ui *output.UI) (display, time.Duration) {
	if !ui.Structured() && output.IsTerminal(ui.Stderr) {
		return newTerminalDisplay(ui), terminalRefresh
	}
	return &lineDisplay{ui: ui}, lineRefresh
}

// lineDisplay prints a line for every change of status, and at least one per lineRefresh. Runs over several regions have another
// one for each region. With structured output it prints nothing.
type lineDisplay struct {
	ui        *output.UI
	status    sheaf.RunStatus
	printedAt time.Time
}

func (d *lineDisplay) update(s sheaf.RunSummary) {
	isDue := s.Status != d.status || time.Since(d.printedAt) >= lineRefresh
	if d.ui.Structured() || !isDue {
		return
	}
	d.status, d.printedAt = s.Status, time.Now()
	fmt.Fprintf(d.ui.Stderr, "%s  %s  %s\n", d.printedAt.Format(time.TimeOnly), s.ID, progressLine(s))
	for _, line := range regionLines(s, maxRegionLines, d.printedAt) {
		fmt.Fprintln(d.ui.Stderr, "         ", line)
	}
}

func (d *lineDisplay) close() {}

// progressLine describes a run's progress in one line.
func progressLine(s sheaf.RunSummary) string {
	p := s.Partitions
	s.RunStub.Unreached = s.Unreached // in JSON the field of the summary hides that of the stub
	line := output.RunStatus(s.RunStub)
	if p.Total > 0 { // failed partitions count as done here, because the line also names them; scripts wait for this number
		line += fmt.Sprintf("  %s of %s done", phrase.Comma(output.Done(p)+p.Failed), phrase.Comma(p.Total))
	}
	for _, count := range notableCounts(p) {
		line += ", " + count
	}
	if !s.Status.Terminal() {
		if s.Rate > 0 {
			line += fmt.Sprintf("  %.1f/s", s.Rate)
		}
		if eta := formatETA(s); eta != "" {
			line += "  " + eta
		}
		if len(s.Waiting) > 0 && p.Running == 0 || awaitsBackground(s) {
			line += "  waiting: " + phrase.Escape(s.Waiting[0])
		}
	}
	return line
}

// notableCounts formats the counts that "N of M done" does not show.
func notableCounts(p sheaf.PartitionCounts) []string {
	return append(output.StateCounts(sheaf.PartitionCounts{Running: p.Running, Failed: p.Failed}),
		output.StateCounts(sheaf.PartitionCounts{Reused: p.Reused, Cancelled: p.Cancelled})...)
}

func formatETA(s sheaf.RunSummary) string {
	if s.ETALow == nil || s.ETAHigh == nil {
		return ""
	}
	low, high := time.Duration(*s.ETALow).Round(time.Second), time.Duration(*s.ETAHigh).Round(time.Second)
	switch {
	case high == 0:
		return ""
	case low == high:
		return output.Duration(high) + " left"
	}
	return fmt.Sprintf("%s to %s left", output.Duration(low), output.Duration(high))
}

// ratesLine describes the running and failed partitions, the rate, and the remaining time.
func ratesLine(s sheaf.RunSummary) string {
	parts := notableCounts(s.Partitions)
	if s.Rate > 0 {
		parts = append(parts, fmt.Sprintf("%.1f partitions/s", s.Rate))
		if perSecond := s.Rate * float64(s.Bytes) / float64(max(s.Partitions.Total, 1)); perSecond >= 1 {
			parts = append(parts, phrase.Bytes(perSecond)+"/s")
		}
	}
	if eta := formatETA(s); eta != "" {
		parts = append(parts, eta)
	}
	if len(parts) == 0 {
		return ""
	}
	return "  " + strings.Join(parts, " · ")
}

func awaitsBackground(s sheaf.RunSummary) bool {
	return len(s.Waiting) > 0 && strings.HasPrefix(s.Waiting[0], sheaf.MsgBackground)
}
