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
	standingJobs       = 10_000
	standingCoreTarget = 1    // percent of a core while they wait
	standingMemory     = 100  // MB, growth of the whole process
	standingAside      = 1000 // ms that another run may wait while all of them start
	standingAhead      = 5    // minutes until they are due: submitting and measuring take three on a slow machine
	standingLook       = 2 * time.Second
)

// standing measures what jobs with a schedule cost a server while they wait, and how they start when all are due at once.
func (b *bench) standing(ctx context.Context) error {
	server, client, err := b.startPair(ctx, smallRetention, millionSlots, "")
	if err != nil {
		return err
	}
	defer server.stop()
	defer client.stop()
	job, err := server.job(ctx, "mock", 1, "")
	if err != nil {
		return err
	}
	if _, err := server.begun(ctx, job); err != nil {
		return err
	}
	if err := wait.Sleep(ctx, settle); err != nil {
		return err
	}
	before, err := proportional(server.PID())
	if err != nil {
		return err
	}
	n, due := b.scaled(standingJobs), time.Now().UTC().Truncate(time.Minute).Add(standingAhead*time.Minute)
	if err := server.keepJobs(ctx, job, n, due); err != nil {
		return err
	}
	if err := wait.Sleep(ctx, settle); err != nil {
		return err
	}
	used, began := computed(server.PID()), time.Now()
	if err := wait.Sleep(ctx, max(settle, time.Duration(b.scale*float64(waitingFor)))); err != nil {
		return err
	}
	share := 100 * float64(computed(server.PID())-used) / float64(time.Since(began))
	after, err := proportional(server.PID())
	if err != nil {
		return err
	}
	what := fmt.Sprintf("%d standing jobs wait, ", n)
	b.add(Figure{Key: "standing", What: what + "share of a core", Value: share, Unit: "%", Target: standingCoreTarget, AtMost: true})
	b.add(Figure{Key: "standing.memory", What: what + "growth of the server's memory", Value: megabytes(after - before), Unit: "MB",
		Target: standingMemory, AtMost: true})
	if b.scale < 1 {
		return nil // a small run does not wait for the minute
	}
	if !time.Now().Before(due) {
		return fmt.Errorf("the jobs were due at %s, before everything was measured", due.Format(time.TimeOnly))
	}
	return b.dueAtOnce(ctx, server, job, n, due)
}

// dueAtOnce waits for the start of n standing jobs, and submits other runs meanwhile.
func (b *bench) dueAtOnce(ctx context.Context, server *process, other sheaf.Job, n int, due time.Time) error {
	if err := wait.Sleep(ctx, time.Until(due)); err != nil {
		return err
	}
	var waits []float64
	var last time.Time
	for looked, all := time.Now(), false; !all; {
		delay, err := server.begun(ctx, other)
		if err != nil {
			return err
		}
		waits = append(waits, milliseconds(delay))
		if time.Since(looked) < standingLook {
			continue
		}
		if last, all, err = server.started(ctx, n); err != nil {
			return err
		}
		looked = time.Now()
	}
	slices.Sort(waits)
	b.add(Figure{Key: "standing.due", What: fmt.Sprintf("%d standing jobs due at once, until the last has begun", n),
		Value: last.Sub(due).Seconds(), Unit: "s", AtMost: true})
	b.add(Figure{
		Key: "standing.others", What: "another run meanwhile, until it has begun", Value: waits[len(waits)-1], Unit: "ms",
		Target: standingAside, AtMost: true,
		Detail: fmt.Sprintf("the worst of %d, median %.0f ms", len(waits), quantile(waits, 0.5)),
	})
	return nil
}

// keepJobs submits n standing jobs that are due once a day.
func (p *process) keepJobs(ctx context.Context, job sheaf.Job, n int, due time.Time) error {
	g, ctx := errgroup.WithContext(ctx)
	for s := range smallAsked {
		g.Go(func() error {
			for i := s; i < n; i += smallAsked {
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

// started reports whether n standing jobs have begun a run, and when the last of them did.
func (p *process) started(ctx context.Context, n int) (last time.Time, all bool, err error) {
	begun := 0
	for token := ""; ; {
		runs, m, err := p.api.Runs(ctx, api.Read{Params: map[string][]string{"next_token": {token}, "per_page": {"1000"}}})
		if err != nil {
			return last, false, fmt.Errorf("list the runs: %w", err)
		}
		for _, r := range runs {
			if r.Started == nil || !strings.HasPrefix(r.Name, "standing-") {
				continue
			}
			if begun++; r.Started.After(last) {
				last = *r.Started
			}
		}
		if token = m.NextToken; token == "" {
			return last, begun >= n, nil
		}
	}
}
