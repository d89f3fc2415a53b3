package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	standingJobs         = 10_000
	standingCoreTarget   = 1    // percent of a core while they wait
	standingMemoryTarget = 100  // MB, growth of the whole process
	standingDelayTarget  = 1000 // ms that another run may wait while all of them start
	standingLeadMinutes  = 5    // minutes until they are due: submitting and measuring take three on a slow machine
	standingPollInterval = 2 * time.Second
)

// standing measures what jobs with a schedule cost a server while they wait, and how they start when all are due at the same time.
func (b *bench) standing(ctx context.Context) error {
	server, client, err := b.startPair(ctx, keepAllRuns, millionSlots, "")
	if err != nil {
		return err
	}
	defer server.stop()
	defer client.stop()
	job, err := server.parseNoopJob(ctx, "mock", 1, "")
	if err != nil {
		return err
	}
	if _, err := server.timeToLastStart(ctx, job); err != nil {
		return err
	}
	if err := wait.Sleep(ctx, settleTime); err != nil {
		return err
	}
	before, err := totalPSS(server.PID())
	if err != nil {
		return err
	}
	n, due := b.scaled(standingJobs), time.Now().UTC().Truncate(time.Minute).Add(standingLeadMinutes*time.Minute)
	if err := server.putStandingJobs(ctx, job, n, due); err != nil {
		return err
	}
	if err := wait.Sleep(ctx, settleTime); err != nil {
		return err
	}
	used, start := cpuTime(server.PID()), time.Now()
	if err := wait.Sleep(ctx, max(settleTime, time.Duration(b.scale*float64(idleDuration)))); err != nil {
		return err
	}
	share := 100 * float64(cpuTime(server.PID())-used) / float64(time.Since(start))
	after, err := totalPSS(server.PID())
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%d standing jobs wait, ", n)
	b.add(Figure{Key: "standing", Name: name + "share of a core", Value: share, Unit: "%", Target: b.timeTarget(standingCoreTarget),
		AtMost: true})
	b.add(Figure{Key: "standing.memory", Name: name + "growth of the server's memory", Value: megabytes(after - before), Unit: "MB",
		Target: standingMemoryTarget, AtMost: true})
	if b.scale < 1 {
		return nil // a small run does not wait for the minute
	}
	if !time.Now().Before(due) {
		return fmt.Errorf("the jobs were due at %s, before everything was measured", due.Format(time.TimeOnly))
	}
	return b.simultaneousStarts(ctx, server, job, n, due)
}

// simultaneousStarts waits for the start of n standing jobs, and submits other runs meanwhile.
func (b *bench) simultaneousStarts(ctx context.Context, server *process, other sheaf.Job, n int, due time.Time) error {
	if err := wait.Sleep(ctx, time.Until(due)); err != nil {
		return err
	}
	var waits []float64
	var last time.Time
	for polledAt, all := time.Now(), false; !all; {
		delay, err := server.timeToLastStart(ctx, other)
		if err != nil {
			return err
		}
		waits = append(waits, milliseconds(delay))
		if time.Since(polledAt) < standingPollInterval {
			continue
		}
		if last, all, err = server.lastStandingStart(ctx, n); err != nil {
			return err
		}
		polledAt = time.Now()
	}
	slices.Sort(waits)
	b.add(Figure{Key: "standing.due", Name: fmt.Sprintf("%d standing jobs due together, until the last has started", n),
		Value: last.Sub(due).Seconds(), Unit: "s", AtMost: true})
	b.add(Figure{
		Key: "standing.others", Name: "another run meanwhile, until it has started", Value: waits[len(waits)-1], Unit: "ms",
		Target: b.timeTarget(standingDelayTarget), AtMost: true,
		Detail: fmt.Sprintf("the worst of %d, median %.0f ms", len(waits), quantile(waits, 0.5)),
	})
	return nil
}

// putStandingJobs submits n standing jobs that are due once a day.
func (p *process) putStandingJobs(ctx context.Context, job sheaf.Job, n int, due time.Time) error {
	g, ctx := errgroup.WithContext(ctx)
	for s := range submitConcurrency {
		g.Go(func() error {
			for i := s; i < n; i += submitConcurrency {
				job := job
				job.Name, job.Periodic = fmt.Sprintf("standing-%d", i),
					&sheaf.Periodic{Cron: fmt.Sprintf("%d %d * * *", due.Minute(), due.Hour())}
				if _, err := p.api.PutStanding(ctx, job); err != nil {
					return fmt.Errorf("submit a standing job: %w", err)
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// lastStandingStart reports whether n standing jobs have started a run, and when the last of them did.
func (p *process) lastStandingStart(ctx context.Context, n int) (last time.Time, all bool, err error) {
	started := 0
	for token := ""; ; {
		runs, m, err := p.api.Runs(ctx, api.Read{Params: map[string][]string{"next_token": {token}, "per_page": {"1000"}}})
		if err != nil {
			return last, false, fmt.Errorf("list the runs: %w", err)
		}
		for _, r := range runs {
			if r.Started == nil || !strings.HasPrefix(r.Name, "standing-") {
				continue
			}
			if started++; r.Started.After(last) {
				last = *r.Started
			}
		}
		if token = m.NextToken; token == "" {
			return last, started >= n, nil
		}
	}
}
