package main

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	gridRows     = 500_000 // of 50 floats: 200 MB
	gridFits     = 200
	gridInterval = 250 * time.Millisecond // between samples of memory
)

//go:embed gridsearch.py
var gridSearchProgram []byte

// gridCost is the duration of a search, and the peak memory of all its processes.
type gridCost struct{ seconds, peakBytes float64 }

// gridSearch measures GridSearchCV through the joblib backend, beside joblib's own.
func (b *bench) gridSearch(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if err := s.installPython(); err != nil {
		return fmt.Errorf("copy the package: %w", err)
	}
	if err := os.WriteFile(filepath.Join(s.dir, "gridsearch.py"), gridSearchProgram, 0o644); err != nil {
		return err
	}
	var rates, memory []float64
	for range b.scaled(pythonRounds) {
		ours, err := s.searchGrid(ctx, "sheaf")
		if err != nil {
			return err
		}
		theirs, err := s.searchGrid(ctx, "loky")
		if err != nil {
			return err
		}
		b.logf("%.1f s and %.0f MB; joblib %.1f s and %.0f MB", ours.seconds, ours.peakBytes/1e6, theirs.seconds, theirs.peakBytes/1e6)
		rates = append(rates, theirs.seconds/ours.seconds)
		memory = append(memory, ours.peakBytes/theirs.peakBytes)
	}
	slices.Sort(rates)
	slices.Sort(memory)
	b.add(Figure{Key: "grid", Name: fmt.Sprintf("GridSearchCV: %d fits, vs. joblib", b.scaled(gridFits)), Value: quantile(rates, 0.5),
		Unit: "x", Target: 0.95})
	b.add(Figure{Key: "grid.memory", Name: "GridSearchCV: peak memory, vs. joblib", Value: quantile(memory, 0.5), Unit: "x",
		Target: 1.2, AtMost: true})
	return nil
}

func (s shellBench) searchGrid(ctx context.Context, backend string) (cost gridCost, err error) {
	cmd := s.command(ctx, fmt.Sprintf("SHEAF_AGENT=$agent exec %s gridsearch.py %s %d %d", debianPython, backend,
		s.scaled(gridRows), s.scaled(gridFits)))
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Start(); err != nil {
		return cost, err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	for {
		select {
		case <-time.After(gridInterval):
			bytes, _ := totalPSS(cmd.Process.Pid) // 0 if it has just exited
			cost.peakBytes = max(cost.peakBytes, float64(bytes))
		case err := <-exited:
			if err != nil {
				return cost, fmt.Errorf("%s: %w: %s", backend, orCause(ctx, err), tail(stderr.String()))
			}
			cost.seconds, err = strconv.ParseFloat(strings.TrimSpace(stdout.String()), 64)
			return cost, err
		}
	}
}
