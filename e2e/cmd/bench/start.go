package main

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/wait"
)

// starts is how often an agent is started; the median counts.
const starts = 5

const (
	startTarget       = 500 // ms
	idleTarget        = 60  // MB
	waitingCoreTarget = 1   // percent of a core
	idleDuration      = 20 * time.Second
)

// start measures how long an agent takes until it accepts work, and the memory of its process tree when idle.
func (b *bench) start(ctx context.Context) error {
	var ready, idle, bare []float64
	for range max(1, b.scaled(starts)) {
		start := time.Now()
		if err := exec.CommandContext(ctx, b.binary, "version").Run(); err != nil {
			return err
		}
		bare = append(bare, milliseconds(time.Since(start)))
		a, err := b.startDev(ctx, "start")
		if err != nil {
			return err
		}
		ready = append(ready, milliseconds(a.startup))
		_ = wait.Sleep(ctx, settleTime) // the next start reports a cancellation
		pss, err := totalPSS(a.PID())
		a.stop()
		if err != nil {
			return err
		}
		idle = append(idle, megabytes(pss))
	}
	for _, s := range [][]float64{ready, idle, bare} {
		slices.Sort(s)
	}
	b.add(Figure{
		Key: "start", Name: "agent dev until ready", Value: quantile(ready, 0.5), Unit: "ms", Target: b.timeTarget(startTarget),
		AtMost: true,
		Limit:  quantile(bare, 0.5), LimitName: "agent version",
	})
	b.add(Figure{Key: "start.memory", Name: "agent dev idle, whole process tree (PSS)", Value: quantile(idle, 0.5), Unit: "MB",
		Target: idleTarget, AtMost: true})
	return b.blockedRunCPU(ctx)
}

// blockedRunCPU measures an agent's CPU time while a million partitions wait that no node can run.
func (b *bench) blockedRunCPU(ctx context.Context) error {
	a, err := b.startDev(ctx, "waiting")
	if err != nil {
		return err
	}
	defer a.stop()
	job, err := a.api.Parse(ctx, api.ParseRequest{HCL: fmt.Sprintf(`
job "waits" {
  count = %d
  task "noop" {
    driver = "mock"
  }
  constraint {
    attribute = "${node.class}"
    value     = "of which there is no node"
  }
}`, b.scaled(millionPartitions))})
	if err != nil {
		return fmt.Errorf("parse the job: %w", err)
	}
	reply, err := a.api.Submit(ctx, api.SubmitRequest{Job: job})
	if err != nil {
		return fmt.Errorf("submit: %w", err)
	}
	for _, d := range []time.Duration{settleTime, max(settleTime, time.Duration(b.scale*float64(idleDuration)))} {
		before, start := cpuTime(a.PID()), time.Now()
		if err := wait.Sleep(ctx, d); err != nil {
			return err
		}
		if d == settleTime && b.scale == 1 {
			continue // gives the agent time to become idle
		}
		share := 100 * float64(cpuTime(a.PID())-before) / float64(time.Since(start))
		b.add(Figure{Key: "start.waiting", Name: "a million partitions wait, share of a core", Value: share, Unit: "%",
			Target: b.timeTarget(waitingCoreTarget), AtMost: true})
		break
	}
	s, _, err := a.api.Summary(ctx, string(reply.Run.ID), api.Read{})
	if err != nil {
		return fmt.Errorf("read the status: %w", err)
	}
	if s.Partitions.Pending != job.Count {
		return fmt.Errorf("want %d pending partitions, got %d", job.Count, s.Partitions.Pending)
	}
	return nil
}
