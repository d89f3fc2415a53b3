package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
)

const (
	fastNodes = 4
	fastPairs = 5
)

// fastCase is a work on links without caps.
type fastCase struct {
	key, name          string
	tasks, files, size int
	work               func(dataset) lanWork
}

// fastLinks checks that what saves bandwidth costs no time where there is plenty.
func (b *bench) fastLinks(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if err := s.buildRelease(ctx, releaseWithRootOverlay, "0.6.0"); err != nil {
		return err
	}
	model := func(d dataset) lanWork { return d.model(fastNodes) }
	for _, c := range []fastCase{
		{"model", "a model of 64 MB", 1, 1, 64_000_000, model},
		{"shards", "a model in 32 files of 2 MB", 1, 32, 2_000_000, model},
		{"publish", "publish 128 files of 250 kB", 128, 1, 250_000, dataset.publish},
		{"publish.small", "publish 2,000 files of 2 kB", 16, 125, 2_000, dataset.publish},
		{"pipeline", "a pipeline's second step", 128, 1, 250_000, dataset.pipeline},
		{"stdout", "stdout of 200 kB a task", 64, 1, 200_000, dataset.stdout},
	} {
		if err := s.compareFast(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// compareFast runs a work on a new cluster of each version, in alternating pairs.
func (s shellBench) compareFast(ctx context.Context, c fastCase) (err error) {
	var lans [2]*lan
	for k, binary := range []string{"agent", "previous"} {
		if lans[k], err = s.startLAN(ctx, binary, fastNodes, 0); err != nil {
			return err
		}
		defer lans[k].stop()
	}
	var pairs [][2]traffic
	for i := range s.scaled(fastPairs) {
		w := c.work(dataset{name: fmt.Sprint("pair", i), tasks: s.scaled(c.tasks), files: c.files, size: c.size})
		var pair [2]traffic
		for _, k := range []int{i % 2, 1 - i%2} {
			if pair[k], err = lans[k].measureAlone(ctx, w); err != nil {
				return err
			}
		}
		pairs = append(pairs, pair)
	}
	ratio := func(p [2]traffic) float64 { return p[0].seconds / p[1].seconds }
	slices.SortFunc(pairs, func(p, q [2]traffic) int { return cmp.Compare(ratio(p), ratio(q)) })
	middle := pairs[len(pairs)/2]
	s.add(Figure{Key: "fastlinks." + c.key, Name: "fast links: " + c.name + ", in times 0.6.0", Value: ratio(middle), Unit: "x", Target: 1,
		AtMost: true, Detail: fmt.Sprintf("%.2f s and %.2f s; pairs range from %.2f to %.2f", middle[0].seconds, middle[1].seconds,
			ratio(pairs[0]), ratio(pairs[len(pairs)-1]))})
	return nil
}
