package command

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"
	"golang.org/x/term"

	"charm.land/lipgloss/v2"

	"github.com/sheaf-run/agent/sheaf"
)

// bars shows a run's progress on a terminal, in lines that are redrawn in place.
type bars struct {
	e        *env
	progress *mpb.Progress
	bar      *mpb.Bar

	mu   sync.Mutex
	last sheaf.RunSummary

	printing sync.Mutex // held while text is written above the lines, and while they end
	closed   bool
}

const (
	// liveLines is the maximum number of lines: the bar, the rates, one reason for waiting, and the three slowest
	// partitions. There is one more for each region, up to maxRegionLines.
	liveLines = 6
	// defaultWidth is the width, in columns, of terminals that do not report theirs.
	defaultWidth = 80
	// minBar and maxBar bound the width of a bar, in columns.
	minBar, maxBar = 8, 40
	// slowAfter is how long a partition runs before it is shown as slow.
	slowAfter = 2 * time.Second
)

func newBars(e *env) *bars {
	b := &bars{e: e, progress: mpb.New(mpb.WithOutput(lineStarts{e.err}), mpb.WithAutoRefresh())}
	rest := mpb.BarFillerFunc(func(w io.Writer, _ decor.Statistics) error {
		for _, line := range b.lines()[1:] {
			if _, err := fmt.Fprintln(w, line); err != nil {
				return err
			}
		}
		return nil
	})
	first := mpb.BarFillerFunc(func(w io.Writer, _ decor.Statistics) error {
		_, err := io.WriteString(w, b.lines()[0])
		return err
	})
	b.bar = b.progress.MustAdd(1, first, mpb.BarFillerTrim(), mpb.BarExtender(rest, false), mpb.BarRemoveOnComplete())
	return b
}

// lineStarts moves the cursor to the first column before every frame, because an echoed ^C moves it away.
type lineStarts struct{ to io.Writer }

func (w lineStarts) Write(p []byte) (int, error) {
	n, err := w.to.Write(append([]byte{'\r'}, p...))
	return max(n-1, 0), err
}

func (b *bars) show(s sheaf.RunSummary) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last = s
}

func (b *bars) close() {
	b.printing.Lock()
	defer b.printing.Unlock()
	b.bar.Abort(true)
	b.progress.Wait()
	b.closed = true
}

// above writes whole lines above the bars, and to w, which is the same terminal, when there are none any more.
func (b *bars) above(w io.Writer, lines string) error {
	b.printing.Lock()
	defer b.printing.Unlock()
	if !b.closed {
		w = b.progress
	}
	_, err := io.WriteString(w, lines)
	return err
}

func (b *bars) lines() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.e.live(b.last, width(b.e.err), time.Now())
}

// width returns the terminal's width in columns.
func width(w io.Writer) int {
	if f, ok := w.(*os.File); ok {
		if columns, _, err := term.GetSize(int(f.Fd())); err == nil && columns > 0 {
			return columns
		}
	}
	return defaultWidth
}

// live describes a run's progress in one to liveLines lines, and one for each region. All are narrower than the terminal, and only the
// first may be empty.
func (e *env) live(s sheaf.RunSummary, width int, now time.Time) []string {
	lines := []string{e.bar(s, width-1)}
	regions := regionLines(s, maxRegionLines, now)
	add := func(text string) {
		if text != "" && len(lines) < liveLines+len(regions) {
			lines = append(lines, cut(text, width-1))
		}
	}
	if s.ID == "" {
		return lines
	}
	add(ratesText(s))
	for _, line := range regions {
		add("  " + line)
	}
	if len(s.Waiting) > 0 {
		add("  waiting: " + printable(s.Waiting[0]))
	}
	for _, p := range s.Slowest {
		if p.Started != nil && now.Sub(*p.Started) >= slowAfter {
			add(fmt.Sprintf("  partition %d has run for %s", p.Index, now.Sub(*p.Started).Round(time.Second)))
		}
	}
	return lines
}

// cut shortens text to n columns and marks the cut.
func cut(text string, n int) string {
	if utf8.RuneCountInString(text) <= n {
		return text
	}
	return string([]rune(text)[:max(n-1, 0)]) + "…"
}

// bar draws the shares of done, failed, reused and running partitions between the run's ID and the count.
func (e *env) bar(s sheaf.RunSummary, width int) string {
	p := s.Partitions
	if p.Total == 0 {
		return cut(strings.TrimSpace(fmt.Sprintf("%s  %s", s.ID, s.Status)), width)
	}
	count := fmt.Sprintf("  %s of %s", humanize.Comma(int64(done(p)+p.Failed)), humanize.Comma(int64(p.Total)))
	if s.Status != sheaf.RunRunning {
		count += "  " + string(s.Status)
	}
	id := cut(string(s.ID), max(width-len(count)-minBar-2, 0)) + "  "
	columns := min(width-utf8.RuneCountInString(id)-len(count), maxBar)
	if columns < minBar {
		return cut(id+strings.TrimSpace(count), width)
	}
	return id + e.shares(e.err, p, columns) + count
}

// shares draws the partitions of each state as parts of a bar, for w.
func (e *env) shares(w io.Writer, p sheaf.PartitionCounts, columns int) string {
	var b strings.Builder
	used, upTo := 0, 0
	for _, part := range []struct {
		n     int
		mark  string
		style lipgloss.Style
	}{
		{p.Succeeded, "█", green}, {p.Reused, "▓", dim}, {p.Failed + p.Cancelled, "▒", red}, {p.Running, "░", plain}, {p.Total, "·", dim},
	} {
		upTo = min(upTo+part.n, p.Total)
		if n := upTo*columns/max(p.Total, 1) - used; n > 0 {
			b.WriteString(e.colour(w, strings.Repeat(part.mark, n), part.style))
			used += n
		}
	}
	return b.String()
}
