package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	latencyRuns   = 1_000
	latencyWarmup = 20
	latencyTarget = 10 // ms, the median

	// latencySyncs is the number of sequential disk syncs before a run of one partition is committed: for the job, its
	// placement, its output and its commit.
	latencySyncs = 4
)

// latency measures the time from submitting a run of one no-op until a blocking read shows that it succeeded, for
// consecutive runs on a warm agent.
func (b *bench) latency(ctx context.Context) error {
	config, err := b.wasmConfig()
	if err != nil {
		return err
	}
	a, err := b.startDev(ctx, "latency")
	if err != nil {
		return err
	}
	defer a.stop()
	job, err := a.parseNoopJob(ctx, "wasm", 1, config)
	if err != nil {
		return err
	}
	var elapsed []float64
	for i := range latencyWarmup + b.scaled(latencyRuns) {
		d, err := a.runJob(ctx, job, 0, nil)
		if err != nil {
			return err
		}
		if i >= latencyWarmup {
			elapsed = append(elapsed, milliseconds(d))
		}
	}
	limit, err := syncTime(b.root)
	if err != nil {
		return err
	}
	slices.Sort(elapsed)
	b.add(Figure{
		Key: "latency", Name: "one no-op from submission to seen commit, median", Value: quantile(elapsed, 0.5), Unit: "ms",
		Target: b.timeTarget(latencyTarget),
		AtMost: true,
		Limit:  latencySyncs * limit, LimitName: fmt.Sprintf("%d syncs of 1 KiB, one after another", latencySyncs),
		Detail: fmt.Sprintf("%d runs, from %s to %s",
			len(elapsed), formatAmount(elapsed[0], "ms"), formatAmount(elapsed[len(elapsed)-1], "ms")),
	})
	b.add(Figure{Name: "the same, 99th percentile", Value: quantile(elapsed, 0.99), Unit: "ms", AtMost: true})
	return nil
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// quantile returns a quantile of sorted values, which must not be empty.
func quantile(sorted []float64, q float64) float64 {
	return sorted[min(len(sorted)-1, int(q*float64(len(sorted))))]
}

// syncSamples is the number of syncs to measure.
const syncSamples = 500

// syncTime returns the median time to write and sync 1 KiB, in milliseconds.
func syncTime(dir string) (float64, error) {
	path := filepath.Join(dir, "sync")
	f, err := os.Create(path)
	if err != nil {
		return 0, fmt.Errorf("measure syncs: %w", err)
	}
	defer os.Remove(path)
	defer f.Close()
	block := make([]byte, 1<<10)
	// Like a log, the file is allocated first, so that a sync writes only data.
	if err := f.Truncate(syncSamples << 10); err != nil {
		return 0, fmt.Errorf("measure syncs: %w", err)
	}
	var elapsed []float64
	for i := range syncSamples {
		start := time.Now()
		if _, err := f.WriteAt(block, int64(i)<<10); err != nil {
			return 0, fmt.Errorf("measure syncs: %w", err)
		}
		if err := unix.Fdatasync(int(f.Fd())); err != nil {
			return 0, fmt.Errorf("measure syncs: %w", err)
		}
		elapsed = append(elapsed, milliseconds(time.Since(start)))
	}
	slices.Sort(elapsed)
	return quantile(elapsed, 0.5), nil
}
