package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

const (
	rateItems     = 1000
	ratePerSecond = 50
)

// rate measures how evenly -rate spaces tasks, by the times that they print.
func (b *bench) rate(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	items := b.scaled(rateItems)
	line := fmt.Sprintf(`$agent run -rate %d/s -sweep n=1..%d -- ': {n}; date +%%s.%%N'`, ratePerSecond, items)
	stdout, err := s.command(ctx, line).Output()
	if err != nil {
		return fmt.Errorf("%s: %w", line, err)
	}
	var starts []float64
	for field := range strings.FieldsSeq(string(stdout)) {
		start, err := strconv.ParseFloat(field, 64)
		if err != nil {
			return err
		}
		starts = append(starts, start)
	}
	if len(starts) != items {
		return fmt.Errorf("%s: %d tasks ran", line, len(starts))
	}
	slices.Sort(starts)
	peak := 0
	for i, start := range starts {
		end, _ := slices.BinarySearch(starts, start+1)
		peak = max(peak, end-i)
	}
	b.add(Figure{Key: "rate.peak", Name: "agent run -rate 50/s: the most starts in a second", Value: float64(peak), Unit: "/s",
		Target: ratePerSecond + 1, AtMost: true})
	b.add(Figure{Key: "rate.mean", Name: "agent run -rate 50/s: on average", Value: float64(items-1) / (starts[items-1] - starts[0]),
		Unit: "/s", Target: ratePerSecond - 2})
	return nil
}
