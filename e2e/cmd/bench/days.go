package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// keptDays is how many finished days a job keeps.
	keptDays = 400
	// daysTarget is the cost of a poll with so many days, in times that with one.
	daysTarget = 2
	// dailyChains is how many diamonds poll. Their followers do so every dailyPoll.
	dailyChains, dailyPoll = 5, time.Second
)

// days compares a server's CPU time for a poll of a job with many days and with one.
func (b *bench) days(ctx context.Context) error {
	dir := filepath.Join(b.root+filesSuffix, "days")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "file"), nil, 0o644)); err != nil {
		return err
	}
	var costs [2]float64
	for i, days := range []int{b.scaled(keptDays), 1} {
		cost, err := b.measurePoll(ctx, dir, days)
		if err != nil {
			return err
		}
		costs[i] = float64(cost.Microseconds())
	}
	b.add(Figure{Key: "poll.days", Name: fmt.Sprintf("a poll of a job with %d days, in times one with a single day", b.scaled(keptDays)),
		Value: costs[0] / costs[1], Unit: "x", Target: daysTarget, AtMost: true,
		Detail: fmt.Sprintf("%.0f and %.0f µs of the server's CPU", costs[0], costs[1])})
	return nil
}

// measurePoll returns the CPU time of one poll: what a server uses while its jobs poll, less what it uses while they are paused.
func (b *bench) measurePoll(ctx context.Context, dir string, days int) (time.Duration, error) {
	server, client, err := b.startPair(ctx, keepAllRuns, millionSlots, fmt.Sprintf("file_root %q { shared = true }", dir))
	if err != nil {
		return 0, err
	}
	defer server.stop()
	defer client.stop()
	job, err := server.parseNoopJob(ctx, "mock", 1, "")
	if err != nil {
		return 0, err
	}
	g, groupCtx := errgroup.WithContext(ctx)
	for i := range dailyChains {
		g.Go(func() error { return server.runDays(groupCtx, job, i, dir, days) })
	}
	if err := g.Wait(); err != nil {
		return 0, err
	}
	polling, err := server.medianCPUTime(ctx, dailyPoll)
	if err != nil {
		return 0, err
	}
	followers := diamond[1:]
	for i := range dailyChains {
		for _, names := range followers {
			if _, err := server.api.PauseStanding(ctx, "", fmt.Sprint(names[0], "-", i), true); err != nil {
				return 0, err
			}
		}
	}
	paused, err := server.medianCPUTime(ctx, dailyPoll)
	return (polling - paused) / time.Duration(dailyChains*len(followers)), err
}

// medianCPUTime returns what the process uses in a period. A garbage collection does not count.
func (p *process) medianCPUTime(ctx context.Context, period time.Duration) (time.Duration, error) {
	var samples []time.Duration
	for range 21 {
		before := ownCPUTime(p.PID())
		if err := wait.Sleep(ctx, period); err != nil {
			return 0, err
		}
		samples = append(samples, ownCPUTime(p.PID())-before)
	}
	slices.Sort(samples)
	return samples[len(samples)/2], nil
}

// runDays stores the i-th diamond, and runs it for some days.
func (p *process) runDays(ctx context.Context, template sheaf.Job, i int, dir string, days int) error {
	for _, names := range diamond {
		if _, err := p.api.PutStanding(ctx, dailyJob(template, i, names, dir)); err != nil {
			return fmt.Errorf("submit a standing job: %w", err)
		}
	}
	for n := range days {
		day := time.Date(2020, 1, 1+n, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
		if _, err := p.api.StartStanding(ctx, "", fmt.Sprint("fork-", i), api.StandingStart{Params: sheaf.Params{"day": day}}); err != nil {
			return fmt.Errorf("start a day: %w", err)
		}
	}
	return harness.Poll(ctx, time.Second, func() (bool, error) {
		join, err := p.api.StandingWithSlices(ctx, "", fmt.Sprint("join-", i))
		if err == nil && join.NeedRepair > 0 {
			err = fmt.Errorf("%d days have failed or are blocked", join.NeedRepair)
		}
		return len(join.Slices) == days && join.NotDone == 0, err
	})
}

// dailyJob is chainJob with a day. The first job starts on request, and the others poll the directory.
func dailyJob(template sheaf.Job, i int, names []string, dir string) sheaf.Job {
	job := chainJob(template, i, names, dir)
	if len(names) == 1 {
		job.Trigger, job.OnRequest, job.Parameters = nil, true, []sheaf.JobParameter{{Name: "day"}}
		return job
	}
	job.Parameters = []sheaf.JobParameter{{Name: "day", From: names[1]}}
	job.Inputs = append(job.Inputs, sheaf.Input{Name: "in", Source: "file://" + dir, Mount: "/in"})
	job.Trigger.OnChange, job.Trigger.Poll = append(job.Trigger.OnChange, "in"), sheaf.Duration(dailyPoll)
	return job
}
