package main

import (
	"context"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// parseNoopJob has the agent parse a job of count partitions with a driver's config.
func (p *process) parseNoopJob(ctx context.Context, driver string, count int, config string) (sheaf.Job, error) {
	j, err := p.api.Parse(ctx, api.ParseRequest{HCL: fmt.Sprintf(`
job "bench" {
  count = %d
  task "noop" {
    driver = %q
    config {
      %s
    }
  }
}`, count, driver, config)})
	if err != nil {
		return j, fmt.Errorf("parse the job: %w", err)
	}
	return j, nil
}

// blockingWait is how long a read waits for changes; the agent's own limit is longer.
const blockingWait = 10 * time.Second

// runJob submits a job, waits until all its partitions have succeeded, and returns the time from the request to the response
// that showed the end. interval is that of watch; observe may be nil.
func (p *process) runJob(ctx context.Context, job sheaf.Job, interval time.Duration,
	observe func(sheaf.RunSummary)) (time.Duration, error) {
	s, elapsed, err := p.runUntil(ctx, job, interval, func(s sheaf.RunSummary) bool {
		if observe != nil {
			observe(s)
		}
		return false
	})
	if err != nil {
		return 0, err
	}
	return elapsed, checkComplete(s, job.Count)
}

// runUntil submits a job, watches its run, and returns the time since the request.
func (p *process) runUntil(ctx context.Context, job sheaf.Job, interval time.Duration,
	cond func(sheaf.RunSummary) bool) (sheaf.RunSummary, time.Duration, error) {
	start := time.Now()
	reply, err := p.submit(ctx, job)
	if err != nil {
		return sheaf.RunSummary{}, 0, err
	}
	s, err := p.watch(ctx, string(reply.Run.ID), reply.Index, interval, cond)
	return s, time.Since(start), err
}

// watch reads a run after each change until it satisfies cond or ends. It waits for interval between reads, because a run that
// commits thousands of times a second always has changes.
func (p *process) watch(ctx context.Context, id string, index uint64, interval time.Duration,
	cond func(sheaf.RunSummary) bool) (s sheaf.RunSummary, err error) {
	if err := harness.Poll(ctx, interval, func() (bool, error) {
		err := p.retry(ctx, func() (err error) {
			var m api.Meta
			s, m, err = p.api.Summary(ctx, id, api.Read{Index: index, Wait: blockingWait})
			index = max(index, m.Index)
			return err
		})
		return err == nil && (cond(s) || s.Status.Terminal()), err
	}); err != nil {
		return s, fmt.Errorf("watch run %s: %w; the agent's log:\n%s", id, err, p.Tail())
	}
	return s, nil
}

// isSplit is the condition of watch for a run that has its partitions.
func isSplit(s sheaf.RunSummary) bool { return s.Partitions.Total > 0 }

// leaderBackoff is the delay before a request is retried while there is no leader.
const leaderBackoff = 50 * time.Millisecond

// retry repeats a request until a leader responds. Several servers on one busy machine may change leaders without a fault; that
// costs time, which is measured, but must not fail the benchmark.
func (p *process) retry(ctx context.Context, request func() error) error {
	return harness.Poll(ctx, leaderBackoff, func() (bool, error) {
		err := request()
		if class := sheaf.ClassOf(err); err != nil && p.Running() && (class == sheaf.Unavailable || class == sheaf.NotLeader) {
			return false, nil
		}
		return true, err
	})
}

// submit submits a run. It has an ID, so retries are idempotent.
func (p *process) submit(ctx context.Context, job sheaf.Job) (reply api.SubmitReply, err error) {
	req := api.SubmitRequest{ID: api.NewRunID(job.Name), Job: job}
	if err := p.retry(ctx, func() (err error) { reply, err = p.api.Submit(ctx, req); return err }); err != nil {
		return reply, fmt.Errorf("submit: %w", err)
	}
	return reply, nil
}

// checkComplete checks that a run did all of its work. Figures of incomplete runs are meaningless.
func checkComplete(s sheaf.RunSummary, count int) error {
	if s.Status != sheaf.RunSucceeded || s.Partitions.Total != count || s.Partitions.Succeeded != count {
		return fmt.Errorf("run %s is %s with %d of %d partitions succeeded: %s", s.ID, s.Status, s.Partitions.Succeeded, count, s.Error)
	}
	return nil
}

// waitNodeReady waits until the server has a node to place work on.
func (p *process) waitNodeReady(ctx context.Context) error {
	var index uint64
	for {
		nodes, m, err := p.api.Nodes(ctx, api.Read{Index: index, Wait: blockingWait})
		if err != nil {
			return fmt.Errorf("wait for the client: %w", err)
		}
		for _, n := range nodes {
			if n.Status == sheaf.NodeReady {
				return nil
			}
		}
		index = m.Index
	}
}
