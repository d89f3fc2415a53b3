package main

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const pythonRounds = 3

//go:embed pythonmap.py
var pythonMapProgram []byte

// pythonCost is what pythonmap.py prints.
type pythonCost struct{ first, last, peakBytes float64 }

// python measures sheaf.map without root, beside the standard library and Dask.
func (b *bench) python(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if err := s.installPython(); err != nil {
		return fmt.Errorf("copy the package: %w", err)
	}
	// measure returns the median run. After an error it does nothing.
	measure := func(tool, work string, count, rounds int) pythonCost {
		costs := make([]pythonCost, b.scaled(rounds))
		for i := 0; i < len(costs) && err == nil; i++ {
			cmd := s.command(ctx, fmt.Sprintf("SHEAF_AGENT=$agent %s pythonmap.py %s %s %d", debianPython, tool, work, count))
			var stdout, stderr strings.Builder
			cmd.Stdout, cmd.Stderr = &stdout, &stderr
			if err = cmd.Run(); err == nil {
				_, err = fmt.Sscan(stdout.String(), &costs[i].first, &costs[i].last, &costs[i].peakBytes)
			}
			if err != nil {
				err = fmt.Errorf("%s, %s: %w: %s", tool, work, orCause(ctx, err), tail(stderr.String()))
			}
		}
		slices.SortFunc(costs, func(x, y pythonCost) int { return int((x.last - y.last) * 1e6) })
		return costs[len(costs)/2]
	}
	compare := func(peer, work string, count int) (ours, theirs pythonCost) {
		return measure("sheaf", work, count, pythonRounds), measure(peer, work, count, pythonRounds)
	}
	noops, calls, results, million := b.scaled(20_000), b.scaled(2000), b.scaled(200), b.scaled(1_000_000)
	noop, executor := compare("executor", "nothing", noops)
	compute, computePool := compare("pool", "compute", calls)
	large, largePool := compare("pool", "large", results)
	figures := []Figure{
		{Key: "python.noop", Name: fmt.Sprintf("sheaf.map: %d calls that do nothing", noops), Value: noop.last, Unit: "s",
			Target: b.timeTarget(1.5),
			AtMost: true, Limit: executor.last, LimitName: "ProcessPoolExecutor.map"},
		{Key: "python.first", Name: "sheaf.map: the first of their results", Value: noop.first, Unit: "s", Target: b.timeTarget(0.4),
			AtMost: true},
		{Key: "python.compute", Name: fmt.Sprintf("sheaf.map: %d calls of 10 ms, vs. multiprocessing.Pool", calls),
			Value: computePool.last / compute.last, Unit: "x", Target: 0.95},
		{Key: "python.large", Name: fmt.Sprintf("sheaf.map: %d results of 10 MB, vs. multiprocessing.Pool", results),
			Value: largePool.last / large.last, Unit: "x", Target: 0.5},
		{Key: "python.large.memory", Name: "sheaf.map: the caller and its largest child meanwhile", Value: large.peakBytes / 1e6,
			Unit:   "MB",
			Target: 300, AtMost: true},
		{Key: "python.million", Name: fmt.Sprintf("sheaf.map: the same with %d items", million),
			Value: measure("sheaf", "nothing", million, 1).peakBytes / 1e6, Unit: "MB", Target: 500, AtMost: true},
	}
	if calls >= 1000 { // Dask takes seconds to start
		figures[0].Detail = fmt.Sprintf("Dask %.1f s", measure("dask", "nothing", noops, 1).last)
		figures = append(figures, Figure{Key: "python.dask", Name: "sheaf.map: the calls of 10 ms, vs. Dask",
			Value: measure("dask", "compute", calls, 1).last / compute.last, Unit: "x", Target: 1})
	}
	if err != nil {
		return err
	}
	for _, f := range figures {
		b.add(f)
	}
	return nil
}

// installPython copies the program and the package, which it finds in the working directory or above.
func (s shellBench) installPython() error {
	root, err := os.Getwd()
	for ; err == nil && root != filepath.Dir(root); root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "python", "pyproject.toml")); err == nil {
			break
		}
	}
	if err == nil {
		err = os.CopyFS(filepath.Join(s.dir, "sheaf"), os.DirFS(filepath.Join(root, "python", "sheaf")))
	}
	if err == nil && os.Geteuid() == 0 {
		err = os.Chown(filepath.Join(s.dir, "sheaf"), nobody, nobody) // for compiled modules, as after pip install
	}
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.dir, "pythonmap.py"), pythonMapProgram, 0o644)
}
