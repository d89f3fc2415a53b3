package command

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// refreshTerminal is how often a terminal updates numbers that are not in the state, such as running partitions and
	// rates.
	refreshTerminal = 500 * time.Millisecond
	// refreshElsewhere is the interval between progress lines without a terminal.
	refreshElsewhere = 10 * time.Second
	// retryWatch is the pause after a failed read, for example during an election.
	retryWatch = 500 * time.Millisecond
	// betweenReads is the minimum interval between reads, because a run may change thousands of times a second. The
	// first quickReads have no pause, so that a short run's end is seen at once. Near the end the pause shrinks, to
	// pausePerPartition for each unfinished one.
	pausePerPartition = 200 * time.Microsecond
	betweenReads      = 100 * time.Millisecond
	quickReads        = 8
	// patience is how long reads may keep failing before the command gives up.
	patience = time.Minute
)

// view shows the progress of a run.
type view interface {
	show(sheaf.RunSummary)
	close()
}

// follow shows a run until it ends, and returns its last summary. It retries reads that fail without a leader or a
// connection, for up to patience.
func follow(ctx context.Context, c *api.Client, run string, v view, every time.Duration) (sheaf.RunSummary, error) {
	defer v.close()
	var index uint64
	var failing, asked time.Time
	between := betweenReads
	for reads := 0; ; reads++ {
		if pause := between - time.Since(asked); reads >= quickReads && pause > 0 {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
		asked = time.Now()
		s, m, err := c.Summary(ctx, run, api.Read{Index: index, Wait: every})
		switch {
		case ctx.Err() != nil:
			return s, ctx.Err()
		case err != nil && sheaf.ClassOf(err) == sheaf.Unavailable:
			if failing.IsZero() {
				failing = time.Now()
			}
			if time.Since(failing) > patience {
				return s, err
			}
			select {
			case <-time.After(retryWatch):
			case <-ctx.Done():
			}
			continue
		case err != nil:
			return s, err
		}
		failing, index = time.Time{}, m.Index
		if p := s.Partitions; p.Total > 0 {
			between = min(betweenReads, time.Duration(p.Pending+p.Assigned+p.Running)*pausePerPartition)
		}
		v.show(s)
		if s.Status.Terminal() {
			return s, nil
		}
	}
}

// watch follows a run with the view that fits the output.
func (e *env) watch(ctx context.Context, c *api.Client, run string) (sheaf.RunSummary, error) {
	v, every := e.view()
	return follow(ctx, c, run, v, every)
}

// view returns the view that fits the output, and how often it is refreshed.
func (e *env) view() (view, time.Duration) {
	switch {
	case e.forPrograms():
		return silent{}, refreshElsewhere
	case terminal(e.err):
		return newBars(e), refreshTerminal
	}
	return &lineView{e: e}, refreshElsewhere
}

type silent struct{}

func (silent) show(sheaf.RunSummary) {}
func (silent) close()                {}

// lineView prints a line for every change of status, and at least one every ten seconds. Runs over several regions have
// one more for each region.
type lineView struct {
	e    *env
	last sheaf.RunStatus
	said time.Time
}

func (l *lineView) show(s sheaf.RunSummary) {
	if s.Status == l.last && time.Since(l.said) < refreshElsewhere {
		return
	}
	l.last, l.said = s.Status, time.Now()
	fmt.Fprintf(l.e.err, "%s  %s  %s\n", l.said.Format(time.TimeOnly), s.ID, progressLine(s))
	for _, line := range regionLines(s, maxRegionLines, l.said) {
		fmt.Fprintln(l.e.err, "         ", line)
	}
}

func (l *lineView) close() {}

// progressLine describes a run's progress in one line.
func progressLine(s sheaf.RunSummary) string {
	p := s.Partitions
	text := statusText(s.RunStub)
	if p.Total > 0 { // failed ones count here, because the line names them: scripts wait for this number
		text += fmt.Sprintf("  %s of %s done", humanize.Comma(int64(done(p)+p.Failed)), humanize.Comma(int64(p.Total)))
	}
	for _, part := range []struct {
		n    int
		what string
	}{{p.Running, "running"}, {p.Failed, "failed"}, {p.Reused, "reused"}, {p.Cancelled, "cancelled"}} {
		if part.n > 0 {
			text += fmt.Sprintf(", %s %s", humanize.Comma(int64(part.n)), part.what)
		}
	}
	if !s.Status.Terminal() {
		if s.Rate > 0 {
			text += fmt.Sprintf("  %.1f/s", s.Rate)
		}
		if eta := etaText(s); eta != "" {
			text += "  " + eta
		}
		if len(s.Waiting) > 0 && p.Running == 0 {
			text += "  waiting: " + printable(s.Waiting[0])
		}
	}
	return text
}

// statusText returns a run's status, and whether the run is paused.
func statusText(s sheaf.RunStub) string {
	if s.Held && !s.Status.Terminal() {
		return string(s.Status) + " (held)"
	}
	return string(s.Status)
}

// done returns how many partitions have a result. Failed and cancelled ones have ended, but are not done.
func done(p sheaf.PartitionCounts) int { return p.Succeeded + p.Reused }

func etaText(s sheaf.RunSummary) string {
	if s.ETALow == nil || s.ETAHigh == nil {
		return ""
	}
	low, high := time.Duration(*s.ETALow).Round(time.Second), time.Duration(*s.ETAHigh).Round(time.Second)
	switch {
	case high == 0:
		return ""
	case low == high:
		return fmt.Sprintf("%s left", high)
	}
	return fmt.Sprintf("%s to %s left", low, high)
}

// ratesText describes the running and failed partitions, the rate, and the remaining time.
func ratesText(s sheaf.RunSummary) string {
	var parts []string
	for _, part := range []struct {
		n    int
		what string
	}{{s.Partitions.Running, "running"}, {s.Partitions.Failed, "failed"}, {s.Partitions.Reused, "reused"},
		{s.Partitions.Cancelled, "cancelled"}} {
		if part.n > 0 {
			parts = append(parts, humanize.Comma(int64(part.n))+" "+part.what)
		}
	}
	if s.Rate > 0 {
		parts = append(parts, fmt.Sprintf("%.1f partitions/s", s.Rate))
		if perSecond := s.Rate * float64(s.Bytes) / float64(max(s.Partitions.Total, 1)); perSecond >= 1 {
			parts = append(parts, humanize.IBytes(uint64(perSecond))+"/s")
		}
	}
	if eta := etaText(s); eta != "" {
		parts = append(parts, eta)
	}
	if len(parts) == 0 {
		return ""
	}
	return "  " + strings.Join(parts, " · ")
}

// timedOut distinguishes a timeout from an interrupt.
func timedOut(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), context.DeadlineExceeded)
}
