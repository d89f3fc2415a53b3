package progress

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// maxRunLines is the number of runs that a terminal shows at a time: it cannot redraw more lines than its height.
const maxRunLines = 16

// stallTime is how long all runs must have waited before a quiet display gives the reason.
const stallTime = 5 * time.Second

// WatchAll shows the progress of several runs in one display until all have ended, and returns their last summaries. With quiet, a
// redirected stderr gets a line only when nothing runs, with the reason, and for the stages of samples that take long. onUpdate gets all
// summaries after each change.
func WatchAll(ctx context.Context, ui *output.UI, c *api.Client, runs []sheaf.RunStub, quiet bool,
	onUpdate func([]sheaf.RunSummary)) ([]sheaf.RunSummary, error) {
	b := &board{ui: ui, quiet: quiet, onUpdate: onUpdate, began: time.Now(), lastActive: time.Now()}
	for _, run := range runs {
		b.runs = append(b.runs, sheaf.RunSummary{RunStub: run})
	}
	refresh := lineRefresh
	terminal := !ui.Structured() && output.IsTerminal(ui.Stderr)
	if terminal {
		refresh = terminalRefresh
		defer newScreen(ui.Stderr, b.lines).close()
	}
	g, ctx := errgroup.WithContext(ctx)
	for i, run := range runs {
		row := &boardRow{board: b, index: i}
		if !terminal {
			row.log = &lineDisplay{ui: ui}
		}
		g.Go(func() error {
			_, err := poll(ctx, c, string(run.ID), row, refresh)
			return err
		})
	}
	err := g.Wait()
	return b.runs, err
}

// board has the latest summaries of several runs.
type board struct {
	ui   *output.UI
	mu   sync.Mutex
	runs []sheaf.RunSummary

	onUpdate   func([]sheaf.RunSummary)
	quiet      bool
	began      time.Time
	lastActive time.Time // when a run was last seen working
}

// boardRow is the display of one run of a board.
type boardRow struct {
	*board
	index    int
	log      *lineDisplay // nil on a terminal
	advanced time.Time    // when more of its partitions had last succeeded
}

func (r *boardRow) update(s sheaf.RunSummary) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.Partitions.Succeeded > r.runs[r.index].Partitions.Succeeded {
		r.advanced = time.Now()
	}
	if s.Stages != nil && time.Since(r.advanced) < stallTime { // stages wait for each other all the time
		s.Waiting = nil
	}
	r.runs[r.index] = s
	r.onUpdate(r.runs)
	if slices.ContainsFunc(r.runs, isActive) {
		r.lastActive = time.Now()
	}
	isStalled := len(s.Waiting) > 0 && time.Since(r.lastActive) > stallTime
	isLongStage := s.Stages != nil && s.Status == sheaf.RunRunning && time.Since(r.began) > stallTime
	if r.log == nil || r.quiet && !isStalled && !isLongStage {
		return
	}
	if s.Status != sheaf.RunFailed { // the outcome distinguishes failed runs from those that could not start
		r.log.update(s)
	}
}

func isActive(s sheaf.RunSummary) bool {
	return s.Partitions.Running > 0 && !awaitsBackground(s) || !s.Status.Terminal() && len(s.Waiting) == 0
}

func (r *boardRow) close() {}

// lines returns a line for each run. If there are too many, it begins at the first that has not ended.
func (b *board) lines() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := max(0, slices.IndexFunc(b.runs, func(s sheaf.RunSummary) bool { return !s.Status.Terminal() }))
	runs := b.runs[min(first, max(0, len(b.runs)-maxRunLines)):]
	runs = runs[:min(len(runs), maxRunLines)]
	width := TerminalWidth(b.ui.Stderr) - 1
	columns := min(width/4, maxBar)
	nameWidth := 0
	for _, s := range runs {
		nameWidth = max(nameWidth, len(s.Name))
	}
	var lines []string
	for _, s := range runs {
		name := s.Name + strings.Repeat(" ", nameWidth-len(s.Name)) + "  "
		if s.Partitions.Total > 0 && len(name)+2*columns < width {
			rest := output.Truncate("  "+progressLine(s), width-len(name)-columns)
			lines = append(lines, name+Bar(b.ui, b.ui.Stderr, s.Partitions, columns)+rest)
		} else {
			lines = append(lines, output.Truncate(name+progressLine(s), width))
		}
	}
	return lines
}
