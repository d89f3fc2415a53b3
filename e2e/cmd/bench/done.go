package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

const (
	doneRateTarget   = 0.95
	doneCPUTarget    = 5   // s
	doneMemoryTarget = 344 // MB
)

// done measures what `agent run -done` spends on writing its list, and on reading it.
func (b *bench) done(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	pairs := b.scaled(localPairs)
	ratio, detail, err := comparePairs(pairs, func(i int) (own, peer *exec.Cmd, err error) {
		line := func(flags string) *exec.Cmd {
			return s.command(ctx, `$agent run -j2 'notes/*' `+flags+` -- cp -t "$(mktemp -d -p out)" {}`)
		}
		return line(fmt.Sprintf("-done list%d.txt", i)), line(""), nil
	})
	if err != nil {
		return err
	}
	if _, err := s.measure(ctx, fmt.Sprintf(`[ $(cat list*.txt | wc -l) = %d ]`, pairs*b.scaled(localNotes))); err != nil {
		return fmt.Errorf("count the listed items: %w", err)
	}
	b.add(Figure{Key: "done.rate", Name: "agent run -done: small files copied", Value: 1 / ratio, Unit: "x", Target: doneRateTarget,
		Limit: 1, LimitName: "a plain run", Detail: detail})
	return s.skipMillion(ctx)
}

// skipMillion measures a command whose items are all listed. It fails if any task runs.
func (s shellBench) skipMillion(ctx context.Context) error {
	setup := fmt.Sprintf(`seq -f 'photos/2026/IMG_%%07.0f.jpg' %d | tee items >all.txt`, s.scaled(millionItems))
	if _, err := s.measure(ctx, setup); err != nil {
		return err
	}
	if err := resetPeakMemory(); err != nil {
		return err
	}
	cmd := s.command(ctx, `exec $agent run -done all.txt -- false {} <items`)
	cost, err := measureCommand(cmd)
	if err != nil {
		return err
	}
	peak := cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10
	s.add(Figure{Key: "done.million.cpu", Name: "agent run -done: a million lines skipped, CPU time", Value: cost.cpu.Seconds(), Unit: "s",
		Target: s.timeTarget(doneCPUTarget), AtMost: true})
	s.add(Figure{Key: "done.million.memory", Name: "agent run -done: a million lines skipped, peak memory", Value: float64(peak) / 1e6,
		Unit: "MB", Target: doneMemoryTarget, AtMost: true})
	return nil
}
