package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	localLogs    = 1_200
	localLogSize = 200_000 // B
	localNotes   = 2_000
	localPairs   = 9 // single pairs differ by a tenth, and targets are a few hundredths from xargs
)

// xargsCase is work on files that both xargs and `agent job run -local` do.
type xargsCase struct {
	key, name string
	dir       string // of the files
	batchSize int    // files a program
	script    string // for sh: its arguments are the files, and it writes to $out
	output    bool   // the script's files are wanted
	target    float64
}

// local compares `agent job run -local` with xargs, as a user runs both: whole commands, from their start to their end. The work is to
// compress logs, many or one at a time, and to copy small files.
func (b *bench) local(ctx context.Context) error {
	logs, err := b.writeLogFiles("logs", b.scaled(localLogs), localLogSize)
	if err != nil {
		return err
	}
	defer os.RemoveAll(logs)
	notes, err := b.writeLogFiles("notes", b.scaled(localNotes), 1_000)
	if err != nil {
		return err
	}
	defer os.RemoveAll(notes)
	const discard, keep = `gzip -c "$@" >/dev/null`, `gzip -c "$@" >"$out/${1##*/}.gz"`
	for _, e := range []xargsCase{
		{"local.batched", "logs compressed, 50 a partition", logs, 50, discard, false, 0.97},
		{"local.batched.output", "logs compressed, 50 a partition, with -o", logs, 50, keep, true, 0.95},
		{"local.single", "logs compressed, one a partition", logs, 1, discard, false, 0.93},
		{"local.single.output", "logs compressed, one a partition, with -o", logs, 1, keep, true, 0.93},
		{"local.copy", "small files copied, one a partition, with -o", notes, 1, `cp "$1" "$out"`, true, 0.9},
	} {
		if err := b.compareWithXargs(ctx, e); err != nil {
			return fmt.Errorf("%s: %w", e.name, err)
		}
	}
	return nil
}

// writeLogFiles creates a directory of n files that look like logs and are equal in each run of the benchmark.
func (b *bench) writeLogFiles(name string, n, size int) (string, error) {
	dir := filepath.Join(b.root, name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return "", fmt.Errorf("create a directory: %w", err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range n {
		var content bytes.Buffer
		for content.Len() < size {
			fmt.Fprintf(&content, "2026-03-%02d 10:%02d:%02d GET /item/%d 200 %dms\n",
				i%28+1, content.Len()/60%60, content.Len()%60, random.IntN(1e6), random.IntN(900))
		}
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%04d.log", i)), content.Bytes()[:size], 0o600); err != nil {
			return "", fmt.Errorf("write a file: %w", err)
		}
	}
	return dir, nil
}

// compareWithXargs measures a case in pairs, in turn with xargs first and second, so that a busy machine slows down both.
func (b *bench) compareWithXargs(ctx context.Context, e xargsCase) error {
	var ratios, cpu []float64
	var ours, theirs runCost
	pairs := max(2, b.scaled(localPairs))
	for i := range pairs {
		costs := map[bool]runCost{}
		for _, xargs := range []bool{i%2 == 0, i%2 != 0} {
			var err error
			if costs[xargs], err = b.runXargsCase(ctx, e, xargs); err != nil {
				return err
			}
		}
		ours, theirs = ours.plus(costs[false]), theirs.plus(costs[true])
		ratios = append(ratios, costs[true].wall.Seconds()/costs[false].wall.Seconds())
		cpu = append(cpu, costs[true].cpu.Seconds()/costs[false].cpu.Seconds())
	}
	slices.Sort(ratios)
	slices.Sort(cpu)
	b.add(Figure{
		Key: e.key, Name: e.name + ", vs. xargs", Value: quantile(ratios, 0.5), Unit: "x", Target: e.target, Limit: 1,
		LimitName: fmt.Sprintf("xargs -P2 -n%d", e.batchSize),
		Detail: fmt.Sprintf("median of %d pairs, from %.2f to %.2f; by CPU time %.2f; on average %v, xargs %v",
			pairs, ratios[0], ratios[pairs-1],
			quantile(cpu, 0.5), ours.mean(pairs), theirs.mean(pairs)),
	})
	return nil
}

// runCost is the time that a command took, and the CPU time and context switches of all its processes.
type runCost struct {
	wall, cpu time.Duration
	switches  int64
}

func (s runCost) plus(o runCost) runCost {
	return runCost{s.wall + o.wall, s.cpu + o.cpu, s.switches + o.switches}
}

func (s runCost) mean(n int) string {
	return fmt.Sprintf("%.2f s (%.2f s of CPU, %d context switches)",
		s.wall.Seconds()/float64(n), s.cpu.Seconds()/float64(n), s.switches/int64(n))
}

// measureCommand runs a command that must succeed.
func measureCommand(cmd *exec.Cmd) (runCost, error) {
	start := time.Now()
	if stderr, err := cmd.CombinedOutput(); err != nil {
		return runCost{}, fmt.Errorf("%s: %w: %s", cmd, err, tail(string(stderr)))
	}
	cost := runCost{wall: time.Since(start), cpu: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}
	if u, ok := cmd.ProcessState.SysUsage().(*syscall.Rusage); ok {
		cost.switches = u.Nvcsw + u.Nivcsw
	}
	return cost, nil
}

// runXargsCase runs a case once and checks the number of files that it outputs.
func (b *bench) runXargsCase(ctx context.Context, e xargsCase, xargs bool) (runCost, error) {
	files, err := filepath.Glob(filepath.Join(e.dir, "*"))
	if err != nil {
		return runCost{}, fmt.Errorf("list %s: %w", e.dir, err)
	}
	out, err := os.MkdirTemp(b.root, "out-")
	if err != nil {
		return runCost{}, fmt.Errorf("create a directory: %w", err)
	}
	defer os.RemoveAll(out)
	cmd := e.localCommand(ctx, b.binary, out)
	written := filepath.Join(out, "outputs", "out", "*")
	if xargs {
		cmd = exec.CommandContext(ctx, "xargs", "-P2", fmt.Sprintf("-n%d", e.batchSize), "sh", "-c", e.script, "sh")
		cmd.Env = append(os.Environ(), "out="+out)
		cmd.Stdin = strings.NewReader(strings.Join(files, "\n"))
		written = filepath.Join(out, "*")
	}
	elapsed, err := measureCommand(cmd)
	if err != nil || !e.output {
		return elapsed, err
	}
	outputs, err := filepath.Glob(written)
	if want := (len(files) + e.batchSize - 1) / e.batchSize; err == nil && len(outputs) != want {
		err = fmt.Errorf("%s outputs %d files instead of %d", cmd, len(outputs), want)
	}
	return elapsed, err
}

// localCommand returns the case as a local run, which writes its files to out.
func (e xargsCase) localCommand(ctx context.Context, agent, out string) *exec.Cmd {
	args := []string{"job", "run", "-local", "-q", "-j", "2", "-input", e.dir + ":/in", "-glob", "/*", "-batch-size",
		strconv.Itoa(e.batchSize)}
	script := `set -- "$SHEAF_INPUT_INPUT"/*; ` + e.script
	if e.output {
		args = append(args, "-output", "out:/out", "-o", out)
		script = `out=$SHEAF_OUTPUT_OUT; ` + script
	}
	return exec.CommandContext(ctx, agent, append(args, "--", "sh", "-c", script)...)
}
