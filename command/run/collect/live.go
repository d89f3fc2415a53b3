package collect

import (
	"context"
	"io"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/report"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minTableInterval is the least time between two versions of results.csv.
	minTableInterval = 5 * time.Second
	// tablePause is the least time between them in multiples of the last write, so that a large table takes a twentieth of the time.
	tablePause = 20
)

// announce makes the run visible to `agent job`.
func (c *Collector) announce(id sheaf.RunID) {
	continuation := ""
	if c.in.State.CanContinue() {
		continuation = report.Continuation(c.ui, c.in.Work)
	}
	c.status.Submitted(id, c.tally.Counts, continuation)
}

// publish shows that a partition has ended in the progress bar, the status and the table. The caller holds mu.
func (c *Collector) publish(e api.Ended, stdout func(io.Writer) error) {
	c.publishCounts()
	if c.table != nil {
		e.State = c.tally.StateOf(e)
		c.table.Add(e, stdout)
	}
}

func (c *Collector) publishCounts() {
	c.printer.SetCounts(c.tally.Counts)
	c.status.SetCounts(c.tally.Counts)
}

// updateTable rewrites results.csv until ctx is done or the run has finished.
func (c *Collector) updateTable(ctx context.Context) {
	for pause := minTableInterval; wait.Sleep(ctx, pause) == nil; {
		start := time.Now()
		c.mu.Lock()
		if !c.finished {
			_ = c.table.SaveProgress(c.in.Out, c.in.State) // Finish reports an error that lasts
		}
		c.mu.Unlock()
		pause = max(minTableInterval, tablePause*time.Since(start))
	}
}
