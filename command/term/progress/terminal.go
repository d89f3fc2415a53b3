package progress

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"charm.land/lipgloss/v2"
	"golang.org/x/term"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// terminalDisplay shows a run's progress in lines that are redrawn in place.
type terminalDisplay struct {
	*screen
	ui *output.UI

	mu      sync.Mutex
	summary sheaf.RunSummary
}

const (
	// maxLines is the maximum number of lines: the bar, the rates, one reason for waiting, and the three slowest
	// partitions. There is one more for each region, up to maxRegionLines.
	maxLines = 6
	// defaultWidth is the width, in columns, of terminals that do not report theirs.
	defaultWidth = 80
	// minBar and maxBar bound the width of a bar, in columns.
	minBar, maxBar = 8, 40
	// slowThreshold is how long a partition runs before it is shown as slow.
	slowThreshold = 2 * time.Second
)

func newTerminalDisplay(ui *output.UI) *terminalDisplay {
	d := &terminalDisplay{ui: ui}
	d.screen = newScreen(ui.Stderr, d.lines)
	return d
}

func (d *terminalDisplay) update(s sheaf.RunSummary) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.summary = s
}

func (d *terminalDisplay) lines() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Lines(d.ui, d.summary, TerminalWidth(d.ui.Stderr), time.Now())
}

// TerminalWidth returns the terminal's width in columns.
func TerminalWidth(w io.Writer) int {
	if f, ok := w.(*os.File); ok {
		if columns, _, err := term.GetSize(int(f.Fd())); err == nil && columns > 0 {
			return columns
		}
	}
	return defaultWidth
}

// Lines describes a run's progress in one to maxLines lines, and one for each region. All are narrower than width, and only the first may
// be empty.
func Lines(ui *output.UI, s sheaf.RunSummary, width int, now time.Time) []string {
	lines := []string{barLine(ui, s, width-1)}
	regions := regionLines(s, maxRegionLines, now)
	add := func(line string) {
		if line != "" && len(lines) < maxLines+len(regions) {
			lines = append(lines, output.Truncate(line, width-1))
		}
	}
	if s.ID == "" {
		return lines
	}
	add(ratesLine(s))
	for _, line := range regions {
		add("  " + line)
	}
	if len(s.Waiting) > 0 {
		add("  waiting: " + phrase.Escape(s.Waiting[0]))
	}
	for _, p := range s.Slowest {
		if p.Started != nil && now.Sub(*p.Started) >= slowThreshold {
			add(fmt.Sprintf("  partition %d has run for %s", p.Index, output.Duration(now.Sub(*p.Started).Round(time.Second))))
		}
	}
	return lines
}

// barLine returns the run's ID, its bar, and the count of finished partitions.
func barLine(ui *output.UI, s sheaf.RunSummary, width int) string {
	p := s.Partitions
	if p.Total == 0 {
		return output.Truncate(strings.TrimSpace(fmt.Sprintf("%s  %s", s.ID, s.Status)), width)
	}
	count := fmt.Sprintf("  %s of %s", phrase.Comma(output.Done(p)+p.Failed), phrase.Comma(p.Total))
	if s.Status != sheaf.RunRunning {
		count += "  " + string(s.Status)
	}
	id := output.Truncate(string(s.ID), max(width-len(count)-minBar-2, 0)) + "  "
	columns := min(width-utf8.RuneCountInString(id)-len(count), maxBar)
	if columns < minBar {
		return output.Truncate(id+strings.TrimSpace(count), width)
	}
	return id + Bar(ui, ui.Stderr, p, columns) + count
}

// Bar draws the fraction of partitions in each state. It is colored if w is a terminal.
func Bar(ui *output.UI, w io.Writer, p sheaf.PartitionCounts, columns int) string {
	var b strings.Builder
	segments := []struct {
		n     int
		mark  string
		style lipgloss.Style
	}{
		{p.Succeeded, "█", output.Green},
		{p.Reused, "▓", output.Dim},
		{p.Failed + p.Cancelled, "▒", output.Red},
		{p.Running, "░", output.Plain},
		{p.Total, "·", output.Dim}, // the rest
	}
	used, sum := 0, 0
	for _, segment := range segments {
		sum = min(sum+segment.n, p.Total)
		if n := sum*columns/max(p.Total, 1) - used; n > 0 {
			b.WriteString(ui.Color(w, strings.Repeat(segment.mark, n), segment.style))
			used += n
		}
	}
	return b.String()
}
