package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// releaseWithFixedWidth is the commit of 0.7.0, which starts as many tasks as their default reservations allow.
const releaseWithFixedWidth = "0170c78d75692d9c64df2684bb809e29958ce6e0"

// computingTask takes about half a second of one core.
const computingTask = `-- awk 'BEGIN { for (i = 0; i < 10000000; i++) sum += i }'`

// width measures jobs that state no resources.
func (b *bench) width(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	err = errors.Join(os.WriteFile(filepath.Join(s.dir, "noop.wasm"), noopWasm, 0o644), s.buildRelease(ctx, releaseWithFixedWidth, "0.7.0"))
	if err != nil {
		return err
	}
	for _, c := range []struct {
		key, name       string
		tasks           int
		task, peerFlags string
		target          float64
	}{
		{"sleep", "tasks that sleep 2 s, in times 0.7.0", 200, "-- sleep 2", "", 1.15},
		{"nap", "tasks that sleep 0.1 s, in times 0.7.0", 300, "-- sleep 0.1", "", 1.15},
		{"true", "tasks that do nothing, in times 0.7.0", 10_000, "-- true", "", 1.15},
		{"wasm", "modules that do nothing, in times 0.7.0", imageModules, "-wasm noop.wasm", "", 1.15},
		{"compute", "tasks that compute, in times 0.7.0 with -cores 1", 40, computingTask, "-cores 1", 1.05},
	} {
		pairs, err := measurePairs(func() (own, peer *exec.Cmd) {
			line := fmt.Sprint("job run -local -q -count ", s.scaled(c.tasks), " ")
			return s.command(ctx, "exec $agent "+line+c.task), s.command(ctx, "exec ./previous "+line+c.peerFlags+" "+c.task)
		})
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		s.add(Figure{Key: "width." + c.key, Name: c.name, Value: medianRatio(pairs, wallTime), Unit: "x", Target: c.target, AtMost: true})
	}
	return nil
}
