package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

const (
	submitPartitions = 10_000_000
	submitReads      = 200

	submitTarget       = 50 // ms
	submitMemoryTarget = 1  // MB
	statusTarget       = 10 // ms, 99th percentile
)

// submit measures the cost of submitting ten million partitions that no node can run yet: the time until the submission
// is acknowledged, the server's memory, and how fast it reports the run's status.
func (b *bench) submit(ctx context.Context) error {
	server, err := b.startAgent(ctx, "server", harness.ServerBlock())
	if err != nil {
		return err
	}
	defer server.stop()
	n := b.scaled(submitPartitions)
	job, err := server.parseNoopJob(ctx, "mock", n, "")
	if err != nil {
		return err
	}
	base, err := anonymousPSS(server.PID())
	if err != nil {
		return err
	}
	start := time.Now()
	reply, err := server.api.Submit(ctx, api.SubmitRequest{Job: job})
	if err != nil {
		return fmt.Errorf("submit: %w", err)
	}
	b.add(Figure{Key: "submit", Name: fmt.Sprintf("submit count = %d until acknowledged", n), Value: milliseconds(time.Since(start)),
		Unit: "ms", Target: b.timeTarget(submitTarget), AtMost: true})
	after, err := anonymousPSS(server.PID())
	if err != nil {
		return err
	}
	var reads []float64
	for range submitReads {
		start := time.Now()
		s, _, err := server.api.Summary(ctx, string(reply.Run.ID), api.Read{})
		if err != nil {
			return fmt.Errorf("read the status: %w", err)
		}
		if s.Partitions.Total != n {
			return fmt.Errorf("the run has %d partitions of %d", s.Partitions.Total, n)
		}
		reads = append(reads, milliseconds(time.Since(start)))
	}
	slices.Sort(reads)
	b.add(Figure{Key: "submit.status", Name: "its status, 99th percentile", Value: quantile(reads, 0.99), Unit: "ms",
		Target: b.timeTarget(statusTarget),
		AtMost: true,
		Detail: fmt.Sprintf("%d reads, median %.2f ms", len(reads), quantile(reads, 0.5))})
	b.add(Figure{Key: "submit.memory", Name: "the server's memory for it, growth", Value: megabytes(after - base), Unit: "MB",
		Target: submitMemoryTarget, AtMost: true})
	return nil
}
