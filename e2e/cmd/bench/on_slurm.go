package main

import (
	"context"
	"fmt"
	"os"

	"github.com/sheaf-run/agent/e2e/rig/slurmtest"
)

const (
	onSlurmTasks = 10_000
	// onSlurmTarget is the least ratio to a job array.
	onSlurmTarget = 10
)

// onSlurm measures `agent run -on slurm` without root. The array has fewer tasks, because it would take many minutes.
func (b *bench) onSlurm(ctx context.Context) error {
	arrayTasks, tasks := b.scaled(slurmTasks), b.scaled(onSlurmTasks)
	array, err := b.slurm(ctx, arrayTasks)
	if err != nil {
		return err
	}
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	dir, err := os.MkdirTemp(s.dir, "slurm-") // the user must read its configuration
	if err != nil {
		return fmt.Errorf("create a directory: %w", err)
	}
	cluster, err := slurmtest.Start(ctx, dir, slurmConcurrency)
	if err != nil {
		return err
	}
	defer cluster.Stop()
	cost, err := s.measure(ctx, fmt.Sprintf("seq %d | %s $agent run -on slurm -nodes 2 -sbatch '-c 2' -advertise 127.0.0.1 -- true {}",
		tasks, cluster.Env))
	if err != nil {
		return err
	}
	b.add(Figure{Key: "on.slurm", Name: fmt.Sprintf("agent run -on slurm: %d times /bin/true", tasks), Unit: "/s",
		Value: float64(tasks) / cost.wall.Seconds(), Target: onSlurmTarget * array, Limit: array,
		LimitName: fmt.Sprintf("a job array of %d tasks", arrayTasks)})
	return nil
}
