package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	fairSlots  = 16
	fairTask   = 100 * time.Millisecond // per partition
	fairSmall  = 10                     // partitions of the small run
	fairRuns   = 10
	fairTarget = 1000 // ms, the worst case
)

// fair measures how long a run of ten partitions waits behind a run of a million that occupies every slot and its
// lookahead: until the last of the ten has started.
func (b *bench) fair(ctx context.Context) error {
	server, client, err := b.startPair(ctx, "", fairSlots, "")
	if err != nil {
		return err
	}
	defer server.stop()
	defer client.stop()
	config := fmt.Sprintf("duration = %q", fairTask)
	large, err := server.parseNoopJob(ctx, "mock", millionPartitions, config)
	if err != nil {
		return err
	}
	small, err := server.parseNoopJob(ctx, "mock", fairSmall, config)
	if err != nil {
		return err
	}
	// After three rounds the node has its full lookahead.
	running, _, err := server.runUntil(ctx, large, 0, func(s sheaf.RunSummary) bool { return s.Partitions.Succeeded >= 3*fairSlots })
	if err != nil {
		return err
	}
	var waits []float64
	for range b.scaled(fairRuns) {
		delay, err := server.timeToLastStart(ctx, small)
		if err != nil {
			return err
		}
		waits = append(waits, milliseconds(delay))
	}
	slices.Sort(waits)
	b.add(Figure{Name: "ten partitions behind a million, until the last has started", Value: waits[len(waits)-1], Unit: "ms",
		Target: b.timeTarget(fairTarget), AtMost: true,
		Detail: fmt.Sprintf("the worst of %d, median %.0f ms, of %v each on %d slots",
			len(waits), quantile(waits, 0.5), fairTask, fairSlots)})
	if _, err := server.api.Stop(ctx, string(running.ID)); err != nil {
		return fmt.Errorf("stop the large run: %w", err)
	}
	return nil
}

// timeToLastStart submits a run, waits until it ends, and returns the time from the submission to the start of its last
// partition.
func (p *process) timeToLastStart(ctx context.Context, job sheaf.Job) (time.Duration, error) {
	submitted := time.Now()
	s, _, err := p.runUntil(ctx, job, 0, harness.Finished)
	if err == nil {
		err = checkComplete(s, job.Count)
	}
	if err != nil {
		return 0, err
	}
	id := string(s.ID)
	all, _, err := p.api.Partitions(ctx, id, api.Read{})
	if err != nil {
		return 0, fmt.Errorf("list partitions of %s: %w", id, err)
	}
	last := submitted
	for _, x := range all {
		if x.Started != nil && x.Started.After(last) {
			last = *x.Started
		}
	}
	return last.Sub(submitted), nil
}
