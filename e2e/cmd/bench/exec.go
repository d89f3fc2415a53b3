package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	execPartitions = 10_000
	execTarget     = 0.5 // of the rate of xargs
	execRunTarget  = 0.8 // with isolation = "run"
)

// exec measures how fast one agent runs a program that does nothing, each time in a new sandbox with its logs kept, and
// again with isolation = "run". Before and after, it measures xargs with the same program, two at a time.
func (b *bench) exec(ctx context.Context) error {
	a, err := b.startDev(ctx, "exec")
	if err != nil {
		return err
	}
	defer a.stop()
	n := b.scaled(execPartitions)
	if err := a.warmUp(ctx, "exec", `command = "/bin/true"`, n); err != nil {
		return err
	}
	job, err := a.parseNoopJob(ctx, "exec", n, `command = "/bin/true"`)
	if err != nil {
		return err
	}
	before, err := xargs(ctx, n)
	if err != nil {
		return err
	}
	var elapsed [2]time.Duration
	for i, isolation := range []string{sheaf.IsolationPartition, sheaf.IsolationRun} {
		job.Isolation = isolation
		if elapsed[i], err = a.runJob(ctx, job, watchInterval, nil); err != nil {
			return err
		}
	}
	after, err := xargs(ctx, n)
	if err != nil {
		return err
	}
	limit := (before + after) / 2
	for i, f := range []Figure{
		{Key: "exec", Name: "/bin/true of one run, one agent", Target: execTarget * limit},
		{Key: "exec.run", Name: `/bin/true of one run with isolation "run", one agent`, Target: execRunTarget * limit},
	} {
		f.Value, f.Unit, f.Limit, f.LimitName = float64(n)/elapsed[i].Seconds(), "/s", limit, "xargs -n1 -P2"
		f.Detail = fmt.Sprintf("%s in %.2f s", formatAmount(float64(n), "partitions"), elapsed[i].Seconds())
		b.add(f)
	}
	a.stop()
	b.addCPU(a, "program", 2*n)
	return nil
}

// warmUp runs a few partitions first, so that one-time startup costs are not measured.
func (p *process) warmUp(ctx context.Context, driver, config string, limit int) error {
	job, err := p.parseNoopJob(ctx, driver, min(limit, 100), config)
	if err != nil {
		return err
	}
	_, err = p.runJob(ctx, job, 0, nil)
	return err
}

// xargs returns how many programs per second xargs runs.
func xargs(ctx context.Context, n int) (float64, error) {
	cmd := exec.CommandContext(ctx, "xargs", "-n1", "-P2", "/bin/true")
	cmd.Stdin = strings.NewReader(strings.Repeat("x\n", n))
	start := time.Now()
	if err := cmd.Run(); err != nil {
		return 0, fmt.Errorf("xargs: %w", err)
	}
	return float64(n) / time.Since(start).Seconds(), nil
}
