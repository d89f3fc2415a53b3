package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// reuseTarget is the maximum duration of an unchanged run, relative to a listing.
const reuseTarget = 2

// reuseRuns is how often the unchanged run is measured; the median counts.
const reuseRuns = 7

const (
	// reusedObjects and reusedUnbatched are less than a million, because the first run fetches every object, and every
	// single-object partition costs it milliseconds.
	reusedObjects   = 100_000
	reusedUnbatched = 10_000
)

// reuse compares a run over files that were all processed before with listing them.
func (b *bench) reuse(ctx context.Context) error {
	disk, err := b.diskInput(ctx)
	if err != nil {
		return err
	}
	objects, closeObjects := bucketInput(b.scaled(reusedObjects))
	defer closeObjects()
	few, closeFew := bucketInput(b.scaled(reusedUnbatched))
	defer closeFew()
	for _, c := range []struct {
		key   string
		in    *input
		batch int
	}{{"reuse", disk, 100}, {"reuse.bucket", objects, 100}, {"reuse.single", few, 1}} {
		if err := b.unchangedRun(ctx, c.key, c.in, c.batch); err != nil {
			return fmt.Errorf("%s: %w", c.in.name, err)
		}
	}
	return nil
}

func (b *bench) unchangedRun(ctx context.Context, key string, in *input, batch int) error {
	server, client, err := b.startPair(ctx, "", millionSlots, in.clientSettings)
	if err != nil {
		return err
	}
	defer server.stop()
	defer client.stop()
	job, err := server.parseInputJob(ctx, in, batch)
	if err != nil {
		return err
	}
	n := in.files
	want := (n + batch - 1) / batch
	check := func(s sheaf.RunSummary, p sheaf.PartitionCounts) error {
		if s.Status != sheaf.RunSucceeded || s.Partitions.Total != want || s.Partitions.Succeeded != p.Succeeded ||
			s.Partitions.Reused != p.Reused {
			return fmt.Errorf("run %s is %s with %+v of %d partitions: %s", s.ID, s.Status, s.Partitions, want, s.Error)
		}
		return nil
	}
	s, first, err := server.runUntil(ctx, job, watchInterval, harness.Finished)
	if err == nil {
		err = check(s, sheaf.PartitionCounts{Succeeded: want})
	}
	if err != nil {
		return err
	}
	b.logf("%s, %d a partition: the first run took %.1f s", in.name, batch, first.Seconds())
	var elapsed, listTimes, sealed []float64
	for range max(2, b.scaled(reuseRuns)) {
		d, err := in.list(ctx)
		if err != nil {
			return err
		}
		listTimes = append(listTimes, d.Seconds())
		var split time.Duration
		start := time.Now()
		// No interval: the run seldom changes, and may be shorter than one.
		s, d, err := server.runUntil(ctx, job, 0, func(s sheaf.RunSummary) bool {
			if split == 0 && isSplit(s) {
				split = time.Since(start)
			}
			return false
		})
		if err == nil {
			err = check(s, sheaf.PartitionCounts{Reused: want})
		}
		if err != nil {
			return err
		}
		elapsed, sealed = append(elapsed, d.Seconds()), append(sealed, split.Seconds())
	}
	for _, s := range [][]float64{elapsed, listTimes, sealed} {
		slices.Sort(s)
	}
	limit := quantile(listTimes, 0.5)
	b.add(Figure{
		Key: key, Name: fmt.Sprintf("an unchanged run with reuse, %s, %d a partition", in.name, batch), Value: quantile(elapsed, 0.5),
		Unit:   "s",
		Target: reuseTarget * limit, AtMost: true, Limit: limit, LimitName: "listing alone",
		Detail: fmt.Sprintf("%s, %s; split and sealed after %.3f s",
			formatAmount(float64(n), "files"), formatAmount(float64(want), "partitions"), quantile(sealed, 0.5)),
	})
	return nil
}
