package collect

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/report"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// holdPoll is how often a run that waits for its uploads is checked.
	holdPoll = 50 * time.Millisecond
	// maxIdleHold is how long a run stays on hold while nothing is uploaded. The partitions that are missing may need a retry.
	maxIdleHold = 5 * time.Second
)

// upload uploads the files that a partition has just committed, and counts it afterwards. An error stops the run, unless it concerns
// only one object.
func (c *Collector) upload(e api.Ended, record func(), stop func(error)) {
	e.Stdout, e.Stderr, e.Trace = nil, nil, nil // a thousand may wait
	c.in.Out.Upload(func(uploaded []string, err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.finished {
			return
		}
		defer c.publishCounts()
		if err == nil {
			c.succeed(e, record)
			return
		}
		if state := c.in.State; state.CanResume() {
			state.Recorder.RecordIncomplete(state.Plan.Items(e.Partition), uploaded)
		}
		c.tally.AddUncommitted(e, err)
		c.handled(e.Partition, false)
		c.status.AddFailure(c.tally.Explain(e, ""))
		if c.table != nil {
			c.table.Reject(e.Partition)
		}
		if !bucket.ConcernsOneObject(err) {
			stop(report.ErrOutput)
		}
	})
}

// explainInterrupt says why the command continues after Ctrl-C, if it has files to upload.
func (c *Collector) explainInterrupt() {
	if uploads := c.in.Out.Uploads; uploads != nil && uploads.Len() > 0 {
		c.ui.Hintf("uploading the files of finished tasks; to stop that, press Ctrl-C again")
	}
}

func (c *Collector) awaitUploads() {
	if uploads := c.in.Out.Uploads; uploads != nil {
		uploads.Wait()
	}
}

// startThrottle returns a function that blocks while the queue of uploads is full. The run is on hold from then on, until the uploads have
// caught up: otherwise its outputs would pile up where the tasks have written them.
func (c *Collector) startThrottle(ctx context.Context, s execution.Submission) (throttle func()) {
	uploads := c.in.Out.Uploads
	if uploads == nil {
		return func() {}
	}
	full := make(chan struct{}, 1)
	go func() {
		for {
			select {
			case <-full:
				c.hold(ctx, s)
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() {
		if uploads.IsFull() {
			wait.Notify(full)
			uploads.AwaitSpace()
		}
	}
}

// hold keeps a run from starting tasks until the files of all that have ended are in the queue of uploads, and that has space.
func (c *Collector) hold(ctx context.Context, s execution.Submission) {
	if before, _, err := s.Client.Summary(ctx, s.ID, api.Read{}); err != nil || before.Held || before.Status.Terminal() {
		return // a hold of the user's is theirs to release
	}
	_, _ = s.Client.Change(ctx, s.ID, api.ChangeRequest{Held: new(true)}) // even after an error it may be on hold
	uploads, lastBusy := c.in.Out.Uploads, time.Now()
	for wait.Sleep(ctx, holdPoll) == nil {
		if uploads.Len() > 0 {
			uploads.AwaitSpace()
			lastBusy = time.Now()
		}
		now, _, err := s.Client.Summary(ctx, s.ID, api.Read{})
		if err != nil || c.isBehind(now.Partitions) && time.Since(lastBusy) < maxIdleHold {
			continue
		}
		if c.draining.Err() != nil {
			return
		}
		if _, err := s.Client.Release(ctx, s.ID); err == nil || now.Status.Terminal() || !now.Held {
			return
		}
	}
}

// isBehind reports whether partitions have ended that the collector has not got.
func (c *Collector) isBehind(counts sheaf.PartitionCounts) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.received < counts.Succeeded+counts.Failed
}
