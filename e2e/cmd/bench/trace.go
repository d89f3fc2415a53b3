package main

import (
	"context"
	"fmt"
	"slices"
)

const (
	// noState begins a line whose run must know no earlier one.
	noState = `XDG_STATE_HOME=$(mktemp -d) `

	unrelatedFiles = 100_000
	loopRounds     = 30_000_000 // about a second of awk
	tracePairs     = 5
)

// tracing measures what a trace costs a task that only computes, and what unrelated files cost a run.
func (s shellBench) tracing(ctx context.Context) error {
	compute := fmt.Sprintf(`-sweep n=1,2 -- awk 'BEGIN { for (i = 0; i < %d; i++) sum += i }'`, s.scaled(loopRounds))
	figure := Figure{Key: "run.traced.compute", Name: "agent run: a second of computation, traced", Target: 0.98, LimitName: "untraced"}
	if err := s.addRatio(ctx, figure, noState+"$agent run -resume "+compute, noState+"$agent run "+compute); err != nil {
		return err
	}
	setup := fmt.Sprintf(`mkdir -p empty/in full/in && touch {empty,full}/in/{1..20} && cd full && seq -f %%.0f.jpg %d | xargs touch`,
		s.scaled(unrelatedFiles))
	if _, err := s.measure(ctx, setup); err != nil {
		return err
	}
	for _, c := range []struct{ kind, flag string }{{"plain", ""}, {"traced", "-resume"}} {
		line := func(dir string) string {
			return fmt.Sprintf(`cd %s && %s../agent run %s 'in/*' -- cat {}`, dir, noState, c.flag)
		}
		figure := Figure{Key: "run.unrelated." + c.kind, Name: "agent run: 20 tasks beside 100,000 files, " + c.kind, Target: 0.9,
			LimitName: "an empty directory"}
		if err := s.addRatio(ctx, figure, line("full"), line("empty")); err != nil {
			return err
		}
	}
	return nil
}

// addRatio adds a figure with the median rate of a line, as a share of that of a baseline.
func (s shellBench) addRatio(ctx context.Context, f Figure, line, baseline string) error {
	var ratios []float64
	for range max(2, s.scaled(tracePairs)) {
		ours, err := s.measure(ctx, line)
		if err != nil {
			return err
		}
		theirs, err := s.measure(ctx, baseline)
		if err != nil {
			return err
		}
		ratios = append(ratios, theirs.wall.Seconds()/ours.wall.Seconds())
	}
	slices.Sort(ratios)
	f.Value, f.Unit, f.Limit = quantile(ratios, 0.5), "x", 1
	f.Detail = fmt.Sprintf("median of %d pairs, from %.2f to %.2f", len(ratios), ratios[0], ratios[len(ratios)-1])
	s.add(f)
	return nil
}
