package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

const (
	nobody       = 65534
	millionItems = 1_000_000
)

// shellCase is a piece of work as a line of bash for each tool. $agent is the binary, and out is an empty directory.
type shellCase struct {
	key, name             string
	ours, xargs, parallel string
	files                 int // that it leaves in out
	target                float64
}

// shellBench runs lines of bash in a directory, without root.
type shellBench struct {
	*bench
	dir string
}

// shellRun measures `agent run` as a user without root types it.
func (b *bench) shellRun(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	notes := b.scaled(localNotes)
	const copyXargs, copyParallel = `printf '%s\n' notes/* | xargs -P2 -n1 cp -t out`, `parallel -j2 cp -t out ::: notes/*`
	for _, c := range []shellCase{
		{"run.gzip", "logs compressed, one a task", `$agent run -j2 'logs/*' -- gzip -kf {}`,
			`printf '%s\n' logs/* | xargs -P2 -n1 gzip -kf`, `parallel -j2 gzip -kf ::: logs/*`, 0, 0.95},
		{"run.copy", "small files copied in place", `$agent run -j2 'notes/*' -- cp -t out {}`, copyXargs, copyParallel, notes, 0.85},
		{"run.copy.out", "small files copied through {out}", `$agent run -j2 'notes/*' -o out -- cp {} {out}`, copyXargs, "", notes, 0.75},
		{"run.traced.gzip", "logs compressed, traced", noState + `$agent run -j2 -resume 'logs/*' -- gzip -kf {}`,
			`printf '%s\n' logs/* | xargs -P2 -n1 gzip -kf`, `parallel -j2 gzip -kf ::: logs/*`, 0, 0.7},
		{"run.traced.copy", "small files copied, traced", noState + `$agent run -j2 -resume 'notes/*' -- cp -t out {}`,
			copyXargs, copyParallel, notes, 0.3},
	} {
		if err := s.compare(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	if err := s.tracing(ctx); err != nil {
		return err
	}
	if err := b.resume(ctx); err != nil {
		return err
	}
	return s.startMillion(ctx)
}

// newShellBench prepares a directory, which the caller must remove.
func (b *bench) newShellBench(ctx context.Context) (shellBench, error) {
	dir, err := os.MkdirTemp(filepath.Dir(b.root), "sheaf-bench-run-") // only the owner may enter b.root
	if err != nil {
		return shellBench{}, fmt.Errorf("create a directory: %w", err)
	}
	s := shellBench{b, dir}
	if err := s.prepare(ctx); err != nil {
		return s, errors.Join(err, os.RemoveAll(dir))
	}
	return s, nil
}

// prepare creates the files, and a copy of the binary that the user may run.
func (s shellBench) prepare(ctx context.Context) error {
	for name, size := range map[string][2]int{"logs": {localLogs, localLogSize}, "notes": {localNotes, 1_000}} {
		dir, err := s.writeLogFiles(name, s.scaled(size[0]), size[1])
		if err == nil {
			err = os.Rename(dir, filepath.Join(s.dir, name))
		}
		if err != nil {
			return err
		}
	}
	if out, err := exec.CommandContext(ctx, "install", s.binary, filepath.Join(s.dir, "agent")).CombinedOutput(); err != nil {
		return fmt.Errorf("copy the binary: %w: %s", err, out)
	}
	if os.Geteuid() == 0 {
		if err := filepath.WalkDir(s.dir, func(p string, _ fs.DirEntry, _ error) error {
			return os.Lchown(p, nobody, nobody)
		}); err != nil {
			return fmt.Errorf("hand over the files: %w", err)
		}
	}
	_, err := s.measure(ctx, "mkdir tmp")
	return err
}

func (s shellBench) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-c", line)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "TMPDIR=" + filepath.Join(s.dir, "tmp"), "agent=./agent"}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	return cmd
}

// measure runs a line, after removing what the last one wrote.
func (s shellBench) measure(ctx context.Context, line string) (runCost, error) {
	if out, err := s.command(ctx, "rm -rf out logs/*.gz && mkdir out").CombinedOutput(); err != nil {
		return runCost{}, fmt.Errorf("remove outputs: %w: %s", err, out)
	}
	return measureCommand(s.command(ctx, line))
}

// compare runs the tools in rounds, each time in the opposite order, so that a busy machine slows down all of them.
func (s shellBench) compare(ctx context.Context, c shellCase) error {
	if _, err := exec.LookPath("parallel"); err != nil {
		c.parallel = ""
	}
	var ratios, cpu []float64
	var ours, theirs runCost
	rounds := max(2, s.scaled(localPairs))
	for order := []string{c.ours, c.xargs}; len(ratios) < rounds; slices.Reverse(order) {
		costs := map[string]runCost{}
		for _, line := range order {
			var err error
			if costs[line], err = s.measure(ctx, line); err != nil {
				return err
			}
			if files, _ := filepath.Glob(filepath.Join(s.dir, "out", "*.log")); len(files) != c.files {
				return fmt.Errorf("%s wrote %d files instead of %d", line, len(files), c.files)
			}
		}
		ours, theirs = ours.plus(costs[c.ours]), theirs.plus(costs[c.xargs])
		ratios = append(ratios, costs[c.xargs].wall.Seconds()/costs[c.ours].wall.Seconds())
		cpu = append(cpu, costs[c.xargs].cpu.Seconds()/costs[c.ours].cpu.Seconds())
	}
	slices.Sort(ratios)
	slices.Sort(cpu)
	detail := fmt.Sprintf("median of %d pairs, from %.2f to %.2f; by CPU time %.2f; on average %v, xargs %v",
		rounds, ratios[0], ratios[rounds-1], quantile(cpu, 0.5), ours.mean(rounds), theirs.mean(rounds))
	if c.parallel != "" { // once is enough: it is far from both
		cost, err := s.measure(ctx, c.parallel)
		if err != nil {
			return err
		}
		detail += fmt.Sprintf("; GNU parallel reaches %.2f", theirs.wall.Seconds()/float64(rounds)/cost.wall.Seconds())
	}
	s.add(Figure{Key: c.key, Name: "agent run: " + c.name, Value: quantile(ratios, 0.5), Unit: "x", Target: c.target, Limit: 1,
		LimitName: "xargs -P2 -n1", Detail: detail})
	return nil
}

// startMillion measures the time until the first of a million items has printed, and the memory until the thousandth has.
func (s shellBench) startMillion(ctx context.Context) error {
	if _, err := s.measure(ctx, fmt.Sprintf(`seq -f 'photos/2026/IMG_%%07.0f.jpg' %d >items`, s.scaled(millionItems))); err != nil {
		return err
	}
	cmd := s.command(ctx, `exec $agent run -- echo {} <items`)
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	start := time.Now()
	if err := cmd.Start(); err != nil {
		return err
	}
	var first time.Duration
	lines := 0
	for scanner := bufio.NewScanner(stdout); scanner.Scan(); {
		switch lines++; lines {
		case 1:
			first = time.Since(start)
		case s.scaled(1000):
			_ = cmd.Process.Signal(os.Interrupt) // fails if it has ended
		}
	}
	_ = cmd.Wait() // it was interrupted
	usage, ok := cmd.ProcessState.SysUsage().(*syscall.Rusage)
	if !ok || lines < s.scaled(1000) {
		return fmt.Errorf("a million items: %v after %d lines", cmd.ProcessState, lines)
	}
	s.add(Figure{Key: "run.million.start", Name: "agent run: a million items, until the first output", Value: first.Seconds(), Unit: "s",
		Target: s.timeTarget(8), AtMost: true})
	s.add(Figure{Key: "run.million.memory", Name: "agent run: a million items, peak memory", Value: float64(usage.Maxrss) * 1024 / 1e6,
		Unit: "MB", Target: 400, AtMost: true})
	return nil
}
