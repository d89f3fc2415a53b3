package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/slurmtest"
	"github.com/sheaf-run/agent/internal/wait"
)

// slurmConcurrency is how many tasks Slurm may run concurrently. It starts new ones about once a second, so this limit determines
// its rate. With the default of one per CPU, it runs two per second.
const slurmConcurrency = 100

// slurm returns how many tasks of an array Slurm runs per second, on its own cluster on this machine.
func (b *bench) slurm(ctx context.Context, n int) (rate float64, err error) {
	dir, err := os.MkdirTemp(b.root, "slurm-")
	if err != nil {
		return 0, fmt.Errorf("create a directory: %w", err)
	}
	defer os.RemoveAll(dir)
	cluster, err := slurmtest.Start(ctx, dir, slurmConcurrency)
	if err != nil {
		return 0, err
	}
	defer func() {
		if logs := cluster.Stop(); err != nil {
			err = fmt.Errorf("%w\n%s", err, logs)
		}
	}()
	start := time.Now()
	if _, err := cluster.Run(ctx, "sbatch", fmt.Sprintf("--array=0-%d", n-1), "--output=/dev/null", "--error=/dev/null", "--chdir=/",
		"--wrap=/bin/true"); err != nil {
		return 0, err
	}
	for {
		states, err := cluster.Run(ctx, "squeue", "-h", "-r", "-t", "all", "-o", "%T")
		if err != nil {
			return 0, err
		}
		if strings.Count(states, "COMPLETED") == n {
			return float64(n) / time.Since(start).Seconds(), nil
		}
		if err := wait.Sleep(ctx, slurmtest.PollInterval); err != nil {
			return 0, fmt.Errorf("wait for Slurm's tasks, %d of %d completed: %w", strings.Count(states, "COMPLETED"), n, err)
		}
	}
}

// tail returns the end of a program's output, for errors.
func tail(content string) string { return strings.TrimSpace(content[max(0, len(content)-1000):]) }
