package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// releaseWithQueues is the commit of 0.7.0, whose followers have no slices.
	releaseWithQueues = "0170c78d"
	// chainsTarget is the CPU time and memory of idle chains, in times those of that release.
	chainsTarget = 1.2
	// chainPoll is how often the first job of a chain polls its directory: the default.
	chainPoll = time.Minute
)

// diamond lists the jobs of a chain, with those that each follows.
var diamond = [][]string{{"fork"}, {"left", "fork"}, {"right", "fork"}, {"join", "left", "right"}}

// chains compares what idle standing jobs cost a server with 0.7.0: jobs with a schedule, and chains that have run once.
func (b *bench) chains(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if err := s.buildRelease(ctx, releaseWithQueues, "0.7.0"); err != nil {
		return err
	}
	previous := *b
	previous.binary = filepath.Join(s.dir, "previous")
	n, dir := b.scaled(standingJobs), filepath.Join(s.dir, "input")
	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, "file"), nil, 0o644)); err != nil {
		return err
	}
	err = b.compareIdle(ctx, &previous, "schedules", dir, func(server *process, job sheaf.Job) error {
		return server.putStandingJobs(ctx, job, n, time.Now().UTC().Add(-time.Hour))
	})
	if err != nil {
		return err
	}
	return b.compareIdle(ctx, &previous, "chains", dir, func(server *process, job sheaf.Job) error {
		return server.runChains(ctx, job, max(1, n/len(diamond)), dir)
	})
}

// compareIdle gives a server of each version the same jobs, and measures both at the same time.
func (b *bench) compareIdle(ctx context.Context, previous *bench, kind, dir string, submit func(*process, sheaf.Job) error) error {
	var servers [2]*process
	for i, version := range []*bench{b, previous} {
		server, client, err := version.startPair(ctx, keepAllRuns, millionSlots, fmt.Sprintf("file_root %q { shared = true }", dir))
		if err != nil {
			return err
		}
		defer server.stop()
		defer client.stop()
		job, err := server.parseNoopJob(ctx, "mock", 1, "")
		if err == nil {
			err = submit(server, job)
		}
		if err != nil {
			return err
		}
		servers[i] = server
	}
	if err := wait.Sleep(ctx, settleTime); err != nil {
		return err
	}
	var cpu, memory [2]float64
	for i, server := range servers {
		cpu[i] = -cpuTime(server.PID()).Seconds()
	}
	period := max(settleTime, time.Duration(b.scale*float64(2*chainPoll))) // Go collects garbage at least that often
	if err := wait.Sleep(ctx, period); err != nil {
		return err
	}
	for i, server := range servers {
		pss, err := totalPSS(server.PID())
		if err != nil {
			return err
		}
		cpu[i], memory[i] = 100*(cpu[i]+cpuTime(server.PID()).Seconds())/period.Seconds(), megabytes(pss)
	}
	name := fmt.Sprintf("%d idle standing jobs, %s: ", b.scaled(standingJobs), kind)
	b.add(Figure{Key: "idle." + kind, Name: name + "CPU, in times that of 0.7.0", Value: cpu[0] / cpu[1], Unit: "x", Target: chainsTarget,
		AtMost: true, Detail: fmt.Sprintf("%.2f and %.2f %% of a core", cpu[0], cpu[1])})
	b.add(Figure{Key: "idle." + kind + ".memory", Name: name + "memory, in times that of 0.7.0", Value: memory[0] / memory[1], Unit: "x",
		Target: chainsTarget, AtMost: true, Detail: fmt.Sprintf("%.0f and %.0f MB", memory[0], memory[1])})
	return nil
}

// runChains stores n diamonds on a directory, and waits until each job has run.
func (p *process) runChains(ctx context.Context, template sheaf.Job, n int, dir string) error {
	const concurrentChains = 200 // each waits some seconds for its first poll
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrentChains)
	for i := range n {
		g.Go(func() error {
			for _, names := range diamond {
				if _, err := p.api.PutStanding(ctx, chainJob(template, i, names, dir)); err != nil {
					return fmt.Errorf("submit a standing job: %w", err)
				}
			}
			return harness.Poll(ctx, time.Second, func() (bool, error) {
				join, err := p.api.Standing(ctx, "", fmt.Sprint("join-", i))
				if err == nil && join.Blocked != "" {
					err = errors.New(join.Blocked)
				}
				return join.Run != nil && join.Run.Status.Terminal(), err
			})
		})
	}
	return g.Wait()
}

// chainJob returns a job of the i-th diamond.
func chainJob(job sheaf.Job, i int, names []string, dir string) sheaf.Job {
	job.Name, job.Trigger = fmt.Sprint(names[0], "-", i), &sheaf.Trigger{Poll: sheaf.Duration(chainPoll)}
	job.Outputs = []sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError}}
	for _, name := range names[1:] {
		source := sheaf.ResultURL(fmt.Sprint(name, "-", i), "out")
		job.Inputs = append(job.Inputs, sheaf.Input{Name: name, Source: source, Mount: "/" + name})
	}
	if len(job.Inputs) == 0 {
		job.Inputs = []sheaf.Input{{Name: "in", Source: "file://" + dir, Mount: "/in"}}
	}
	for _, in := range job.Inputs {
		job.Trigger.OnChange = append(job.Trigger.OnChange, in.Name)
	}
	return job
}
