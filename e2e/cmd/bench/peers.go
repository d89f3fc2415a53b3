package main

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// peerTimeout bounds the time for one peer.
const peerTimeout = time.Minute

// The work of each peer: enough for some seconds, but never a minute.
const (
	parallelTasks = 1_000
	slurmTasks    = 300
	daskTasks     = 2_000
	nomadTasks    = 60
	peerMock      = 100_000
)

// peerSlots is how many tasks each tool runs concurrently, and raftSlots how many entries raft alone gets.
const peerSlots, raftSlots = 2, 64

// dependency is a program that a peer needs, with its Debian package.
type dependency struct{ program, debian string }

// peerDependencies are the programs that not every machine has.
var peerDependencies = []dependency{
	{"parallel", "parallel"}, {"munged", "munge"}, {"slurmctld", "slurmctld"}, {"slurmd", "slurmd"}, {"sbatch", "slurm-client"},
	{"dask-scheduler", "python3-distributed"}, {debianPython, "python3-distributed"},
}

// checkInstalled returns an error that names the missing packages.
func checkInstalled(programs []dependency, find func(string) (string, error)) error {
	var all error
	for _, p := range programs {
		if _, err := find(p.program); err != nil {
			all = errors.Join(all, fmt.Errorf("%s is missing: install Debian's package %s, as e2e/cmd/bench/install-peers does: %w",
				p.program, p.debian, err))
		}
	}
	return all
}

// peers runs the same programs as partitions of one run and with other tools for such work, each set up and stopped in
// turn. It also compares raft alone with partitions that do nothing.
func (b *bench) peers(ctx context.Context) error {
	if err := checkInstalled(peerDependencies, exec.LookPath); err != nil {
		return err
	}
	if _, err := exec.LookPath("nomad"); err != nil {
		return fmt.Errorf("%w: run this with `e2e/pools/with-conda nomad nomad`", err)
	}
	programs, functions, err := b.ownRates(ctx, peerSlots)
	if err != nil {
		return err
	}
	_, manyFunctions, err := b.ownRates(ctx, raftSlots)
	if err != nil {
		return err
	}
	for _, p := range []peer{
		{"/bin/true", "GNU parallel -j2 --joblog --results", programs, func(ctx context.Context) (float64, error) {
			return b.parallel(ctx, b.scaled(parallelTasks))
		}},
		{"/bin/true", "an array of Slurm's, tuned", programs, func(ctx context.Context) (float64, error) {
			return b.slurm(ctx, b.scaled(slurmTasks))
		}},
		{"/bin/true", "Nomad, two at a time", programs, func(ctx context.Context) (float64, error) {
			return b.nomad(ctx, b.scaled(nomadTasks), 2000/peerSlots)
		}},
		{"/bin/true", "Nomad, all at once", programs, func(ctx context.Context) (float64, error) {
			return b.nomad(ctx, b.scaled(nomadTasks), 1)
		}},
		{"/bin/true", "Dask with a subprocess each", programs, func(ctx context.Context) (float64, error) {
			return b.dask(ctx, "program", b.scaled(daskTasks))
		}},
		{"partitions that do nothing", "Dask's functions that do nothing", functions, func(ctx context.Context) (float64, error) {
			return b.dask(ctx, "function", b.scaled(daskTasks))
		}},
		{"partitions that do nothing", "entries of 1 KiB in raft alone, one voter, 64 at once", manyFunctions, b.raftRate},
	} {
		theirs, err := p.measure(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		b.add(Figure{Name: p.workload + " vs. " + p.name, Value: p.ours, Unit: "/s", Limit: theirs, LimitName: p.name})
	}
	return nil
}

// peer is another tool for the same work.
type peer struct {
	workload, name string
	ours           float64 // per second
	rate           func(context.Context) (float64, error)
}

// measure measures the peer's rate, within a time limit.
func (p *peer) measure(ctx context.Context) (float64, error) {
	ctx, stop := context.WithTimeoutCause(ctx, peerTimeout, fmt.Errorf("it took longer than %v", peerTimeout))
	defer stop()
	return p.rate(ctx)
}

// ownRates returns the agent's rates for programs and for partitions that do nothing.
func (b *bench) ownRates(ctx context.Context, slots int) (programs, functions float64, err error) {
	a, err := b.startCombined(ctx, `drivers = ["exec", "mock"]`, fmt.Sprint("slots = ", slots))
	if err != nil {
		return 0, 0, err
	}
	defer a.stop()
	rate := func(driver, config string, n int) (float64, error) {
		if err := a.warmUp(ctx, driver, config, n); err != nil {
			return 0, err
		}
		job, err := a.parseNoopJob(ctx, driver, n, config)
		if err != nil {
			return 0, err
		}
		elapsed, err := a.runJob(ctx, job, watchInterval, nil)
		return float64(n) / elapsed.Seconds(), err
	}
	if programs, err = rate("exec", `command = "/bin/true"`, b.scaled(execPartitions)); err != nil {
		return 0, 0, err
	}
	functions, err = rate("mock", "", b.scaled(peerMock))
	return programs, functions, err
}

// parallel returns how many programs per second GNU parallel runs, two at a time, keeping their logs.
func (b *bench) parallel(ctx context.Context, n int) (float64, error) {
	dir, err := os.MkdirTemp(b.root, "parallel-")
	if err != nil {
		return 0, fmt.Errorf("create a directory: %w", err)
	}
	defer os.RemoveAll(dir)
	cmd := exec.CommandContext(ctx, "parallel", "--will-cite", "-j2", "--joblog", filepath.Join(dir, "log"), "--results",
		filepath.Join(dir, "results"), "/bin/true")
	cmd.Env = append(os.Environ(), "PARALLEL_HOME="+dir) // it caches facts about the machine there
	cmd.WaitDelay = time.Second
	var input strings.Builder
	for i := range n {
		fmt.Fprintln(&input, i)
	}
	cmd.Stdin = strings.NewReader(input.String())
	start := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%w: %s", orCause(ctx, err), tail(string(out)))
	}
	return float64(n) / time.Since(start).Seconds(), nil
}

// debianPython is the interpreter that finds Debian's modules.
const debianPython = "/usr/bin/python3"

//go:embed daskpeer.py
var daskProgram []byte

// dask returns how many functions per second Dask runs, on two single-process workers.
func (b *bench) dask(ctx context.Context, name string, n int) (float64, error) {
	program := filepath.Join(b.root, "daskpeer.py") // its workers import it
	if err := os.WriteFile(program, daskProgram, 0o600); err != nil {
		return 0, fmt.Errorf("write Dask's program: %w", err)
	}
	return reportedRate(ctx, exec.CommandContext(ctx, debianPython, program, name, strconv.Itoa(n)), n)
}

//go:embed nomadpeer.sh
var nomadScript string

// nomad returns how many programs per second Nomad runs as one batch job. Its agent is in development mode, which syncs nothing.
func (b *bench) nomad(ctx context.Context, n, mhz int) (float64, error) {
	dir, err := os.MkdirTemp(b.root, "nomad-")
	if err != nil {
		return 0, fmt.Errorf("create a directory: %w", err)
	}
	defer os.RemoveAll(dir)
	return reportedRate(ctx, exec.CommandContext(ctx, "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
		"bash", "-c", nomadScript, "nomadpeer", dir, strconv.Itoa(n), strconv.Itoa(mhz)), n)
}

// reportedRate runs a command that prints its seconds for n tasks.
func reportedRate(ctx context.Context, cmd *exec.Cmd, n int) (float64, error) {
	cmd.WaitDelay = time.Second
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("%w: %s", orCause(ctx, err), tail(stderr.String()))
	}
	seconds, err := strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
	if err != nil || seconds <= 0 {
		return 0, fmt.Errorf("it printed %q, want a duration: %s", out, tail(stderr.String()))
	}
	return float64(n) / seconds, nil
}

// orCause returns the reason why ctx ended, if it did, or err.
func orCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}
