package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// previousRelease is the commit of 0.4.0.
const previousRelease = "ed84eb7f693a5df9dc6e2f88841e015ce4790ef3"

//go:embed shortcalls.py
var shortCallsProgram []byte

// shortCalls measures calls that do nothing through the joblib backend, beside joblib's own.
func (b *bench) shortCalls(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if err := errors.Join(s.installPython(), os.WriteFile(filepath.Join(s.dir, "shortcalls.py"), shortCallsProgram, 0o644)); err != nil {
		return err
	}
	figures := []Figure{
		{Key: "joblib.single", Name: "joblib: 400 calls with batch_size=1, in times loky", Target: 2},
		{Key: "joblib.parallels", Name: "joblib: 30 Parallels of four calls, in times loky", Target: 2},
		{Key: "joblib.batches", Name: "joblib: 20,000 calls in automatic batches, in times loky", Target: 1.2},
	}
	ratios := make([][]float64, len(figures))
	for range b.scaled(pythonRounds) {
		var seconds [2][3]float64
		for i, backend := range []string{"sheaf", "loky"} {
			out, err := s.command(ctx, fmt.Sprintf("SHEAF_AGENT=$agent %s shortcalls.py %s %d %d %d 2>&1", debianPython, backend,
				b.scaled(400), b.scaled(30), b.scaled(20_000))).Output()
			if _, scanErr := fmt.Sscan(string(out), &seconds[i][0], &seconds[i][1], &seconds[i][2]); errors.Join(err, scanErr) != nil {
				return fmt.Errorf("%s: %w: %s", backend, errors.Join(err, scanErr), tail(string(out)))
			}
		}
		for k := range ratios {
			ratios[k] = append(ratios[k], seconds[0][k]/seconds[1][k])
		}
	}
	for k, f := range figures {
		slices.Sort(ratios[k])
		f.Value, f.Unit, f.AtMost = quantile(ratios[k], 0.5), "x", true
		b.add(f)
	}
	return s.largeCalls(ctx)
}

//go:embed largecalls.py
var largeCallsProgram []byte

// largeCalls measures an Executor whose calls have arguments of 20 MB.
func (s shellBench) largeCalls(ctx context.Context) error {
	if err := os.WriteFile(filepath.Join(s.dir, "largecalls.py"), largeCallsProgram, 0o644); err != nil {
		return err
	}
	var cpu, memory []float64
	for range s.scaled(pythonRounds) {
		var seconds, bytes [2]float64
		for i, pool := range []string{"sheaf", "loky"} {
			out, err := s.command(ctx, fmt.Sprintf("SHEAF_AGENT=$agent %s largecalls.py %s %d 2>&1", debianPython, pool,
				s.scaled(60))).Output()
			if _, scanErr := fmt.Sscan(string(out), &seconds[i], &bytes[i]); errors.Join(err, scanErr) != nil {
				return fmt.Errorf("%s: %w: %s", pool, errors.Join(err, scanErr), tail(string(out)))
			}
		}
		cpu, memory = append(cpu, seconds[0]/seconds[1]), append(memory, bytes[0]/bytes[1])
	}
	slices.Sort(cpu)
	slices.Sort(memory)
	s.add(Figure{Key: "executor.cpu", Name: "Executor: 60 calls with 20 MB, CPU time in times loky", Value: quantile(cpu, 0.5), Unit: "x",
		Target: 1.2, AtMost: true})
	s.add(Figure{Key: "executor.memory", Name: "Executor: 60 calls with 20 MB, memory in times loky", Value: quantile(memory, 0.5),
		Unit: "x", Target: 1.2, AtMost: true})
	return nil
}

// previous measures a command that does nothing, beside 0.4.0.
func (b *bench) previous(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if err := s.buildRelease(ctx, previousRelease, "0.4.0"); err != nil {
		return err
	}
	ratio, detail, err := comparePairs(max(3, b.scaled(localPairs)), func(int) (own, peer *exec.Cmd, err error) {
		return s.command(ctx, "exec $agent run -- true"), s.command(ctx, "exec ./previous run -- true"), nil
	})
	if err == nil {
		b.add(Figure{Name: "agent run -- true, in times 0.4.0", Value: ratio, Unit: "x", AtMost: true, Detail: detail})
	}
	return err
}

// buildRelease builds ./previous from the history of this clone.
func (s shellBench) buildRelease(ctx context.Context, commit, version string) error {
	const build = `mkdir "$1/source"; git archive $0 | tar -xC "$1/source"; make -sC "$1/source" build OUT="$1/previous" VERSION=$2`
	_, err := measureCommand(exec.CommandContext(ctx, "bash", "-ec", build, commit, s.dir, version))
	return err
}
