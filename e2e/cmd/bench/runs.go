package main

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	smallRuns         = 20_000 // with one partition each
	submitConcurrency = 32     // concurrent submissions
	smallTarget       = 300    // runs per second, from the first submission to the last end
	waitingRuns       = 10_000 // submitted before a node exists
	waitingTarget     = 300
	keepAllRuns       = "retention { runs = 1000000 }"
)

// runs measures many runs of one partition each: as they arrive, and after all of them have waited for a node.
func (b *bench) runs(ctx context.Context) error {
	server, err := b.startAgent(ctx, "server", harness.ServerBlock(keepAllRuns))
	if err != nil {
		return err
	}
	defer server.stop()
	job, err := server.parseNoopJob(ctx, "mock", 1, "")
	if err != nil {
		return err
	}
	n := b.scaled(waitingRuns)
	if err := server.submitMany(ctx, job, n); err != nil {
		return err
	}
	client, err := b.startClient(ctx, server, millionSlots, "")
	if err != nil {
		return err
	}
	defer client.stop()
	start := time.Now()
	if err := server.waitAllRuns(ctx); err != nil {
		return err
	}
	b.add(Figure{Name: fmt.Sprintf("%d waiting runs when a node joins", n), Value: float64(n) / time.Since(start).Seconds(), Unit: "/s",
		Target: b.rateTarget(waitingTarget)})

	more := b.scaled(smallRuns)
	start = time.Now()
	if err := server.submitMany(ctx, job, more); err != nil {
		return err
	}
	submitTime := time.Since(start)
	if err := server.waitAllRuns(ctx); err != nil {
		return err
	}
	b.add(Figure{Name: fmt.Sprintf("%d runs of one partition, submitted to ended", more),
		Value: float64(more) / time.Since(start).Seconds(), Unit: "/s", Target: b.rateTarget(smallTarget),
		Detail: fmt.Sprintf("acknowledged at %.0f/s, %d submitted concurrently", float64(more)/submitTime.Seconds(), submitConcurrency)})
	return nil
}

// submitMany submits a job n times.
func (p *process) submitMany(ctx context.Context, job sheaf.Job, n int) error {
	g, ctx := errgroup.WithContext(ctx)
	for s := range submitConcurrency {
		g.Go(func() error {
			for i := s; i < n; i += submitConcurrency {
				if _, err := p.api.Submit(ctx, api.SubmitRequest{Job: job}); err != nil {
					return fmt.Errorf("submit: %w", err)
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// waitAllRuns waits until every run has ended, and returns an error if one did not succeed.
func (p *process) waitAllRuns(ctx context.Context) error {
	params := url.Values{"filter": {`status != "succeeded"`}, "newest": {"true"}, "per_page": {"1"}}
	return harness.Poll(ctx, watchInterval, func() (bool, error) {
		open, _, err := p.api.Runs(ctx, api.Read{Params: params})
		if err != nil {
			return false, fmt.Errorf("list the runs: %w", err)
		}
		if len(open) > 0 && open[0].Status.Terminal() {
			return false, fmt.Errorf("run %s: got status %s, want succeeded", open[0].ID, open[0].Status)
		}
		return len(open) == 0, nil
	})
}
