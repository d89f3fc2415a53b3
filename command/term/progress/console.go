package progress

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// barRefresh is the interval between redraws of the progress bar. Shorter runs show none.
	barRefresh = 250 * time.Millisecond
	// barColumns is the width of the bar itself.
	barColumns = 30
	// eraseLine moves the cursor to the first column and clears its line.
	eraseLine = "\r\x1b[K"
)

// consoleStream is stdout or stderr.
type consoleStream struct {
	w        io.Writer
	terminal bool
	err      error // of the first write that failed
	midLine  bool  // the last write did not end its line
}

// Console writes the output of tasks byte for byte, as a shell does, and keeps a progress bar below it on a terminal.
type Console struct {
	ui *output.UI

	counts atomic.Pointer[sheaf.PartitionCounts]

	mu             sync.Mutex // held during writes, which may block
	stdout, stderr consoleStream
	barShown       bool
	tagged         []byte // reused between writes
}

// NewConsole returns the console of the streams of ui.
func NewConsole(ui *output.UI) *Console {
	return &Console{ui: ui,
		stdout: consoleStream{w: ui.Stdout, terminal: output.IsTerminal(ui.Stdout)},
		stderr: consoleStream{w: ui.Stderr, terminal: output.IsTerminal(ui.Stderr)}}
}

// Write writes a chunk of a task's output, with the tag before each line. A closed stderr must not stop the run, so only stdout fails.
func (c *Console) Write(stderr bool, tag string, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.stdout
	if stderr {
		s = &c.stderr
	}
	if tag != "" {
		c.tagged = c.tagged[:0]
		for line := range bytes.Lines(data) {
			if len(c.tagged) > 0 || !s.midLine {
				c.tagged = append(c.tagged, tag...)
			}
			c.tagged = append(c.tagged, line...)
		}
		data = c.tagged
	}
	if s.terminal {
		c.eraseBar()
	}
	s.midLine = data[len(data)-1] != '\n'
	if s.err == nil { // output with a gap is worse than a short one
		_, s.err = s.w.Write(data)
	}
	return c.stdout.err
}

// EndLines terminates unfinished lines: always on stderr and on terminals, and on any stdout if all is set.
func (c *Console) EndLines(all bool) error {
	if c.stderr.midLine {
		_ = c.Write(true, "", []byte("\n")) // only stdout fails
	}
	if c.stdout.midLine && (all || c.stdout.terminal) {
		return c.Write(false, "", []byte("\n"))
	}
	return nil
}

// SetCounts sets what the bar shows.
func (c *Console) SetCounts(counts sheaf.PartitionCounts) { c.counts.Store(&counts) }

// ShowBar keeps the progress bar up to date until the returned function is called. The run has begun at start.
func (c *Console) ShowBar(ctx context.Context, start time.Time) (stop func()) {
	if !c.stderr.terminal || c.ui.Quiet {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for wait.Sleep(ctx, barRefresh) == nil {
			c.drawBar(time.Since(start))
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.eraseBar()
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (c *Console) drawBar(elapsed time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stderr.midLine || c.stdout.midLine && c.stdout.terminal {
		return // it would erase a task's unfinished line
	}
	counts := *c.counts.Load()
	counts.Total = max(counts.Total, counts.Succeeded+counts.Failed) // it is unknown for a staged list
	width := TerminalWidth(c.stderr.w) - 1
	text := output.Truncate(barText(counts, elapsed), width)
	bar := Bar(c.ui, c.stderr.w, counts, min(barColumns, max(width-len(text), 0)))
	fmt.Fprint(c.stderr.w, eraseLine, bar, text)
	c.barShown = true
}

func (c *Console) eraseBar() {
	if c.barShown {
		fmt.Fprint(c.stderr.w, eraseLine)
		c.barShown = false
	}
}

// barText returns the counts, and the time that remains at the rate so far.
func barText(p sheaf.PartitionCounts, elapsed time.Duration) string {
	ended := p.Succeeded + p.Failed
	text := fmt.Sprintf("  %s of %s", phrase.Comma(ended+p.Reused), phrase.Comma(p.Total))
	if p.Failed > 0 {
		text += fmt.Sprintf(", %s failed", phrase.Comma(p.Failed))
	}
	if left := output.TimeLeft(p, elapsed); left > 0 {
		text += fmt.Sprintf(", about %s left", output.Duration(left))
	}
	return text
}
