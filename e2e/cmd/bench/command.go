package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"syscall"
	"time"
)

// usage is what a command of the agent took.
type usage struct {
	elapsed time.Duration
	cpu     time.Duration // of the command, and of the agent that it called
	memory  int64         // peak resident size of the command, in bytes
}

// runCommand runs a command of the agent's binary. a is the agent that it calls, or nil.
func (b *bench) runCommand(ctx context.Context, a *process, args ...string) (usage, error) {
	cmd := exec.CommandContext(ctx, b.binary, args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+b.root)
	var before time.Duration
	if a != nil {
		cmd.Env = append(cmd.Env, "SHEAF_ADDR="+a.address)
		before = cpuTime(a.PID())
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := resetPeakMemory(); err != nil {
		return usage{}, err
	}
	start := time.Now()
	if err := cmd.Run(); err != nil {
		return usage{}, fmt.Errorf("%s: %w: %s", cmd, err, tail(stderr.String()))
	}
	u := usage{elapsed: time.Since(start), cpu: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}
	if a != nil {
		u.cpu += cpuTime(a.PID()) - before
	}
	if r, ok := cmd.ProcessState.SysUsage().(*syscall.Rusage); ok {
		u.memory = r.Maxrss << 10
	}
	return u, nil
}

// resetPeakMemory lowers this process's peak resident size to what it needs now. Linux starts a child's peak at its parent's, which
// would hide that of a smaller command.
func resetPeakMemory() error {
	debug.FreeOSMemory()
	return os.WriteFile("/proc/self/clear_refs", []byte("5"), 0)
}

// repeats is how often a short command runs. Its start alone varies by as much as a small size of its work costs.
const repeats = 5

// medianCommand runs a command several times, and returns the median by CPU time.
func (b *bench) medianCommand(ctx context.Context, a *process, args ...string) (usage, error) {
	uses := make([]usage, b.scaled(repeats))
	for i := range uses {
		var err error
		if uses[i], err = b.runCommand(ctx, a, args...); err != nil {
			return usage{}, err
		}
	}
	slices.SortFunc(uses, func(x, y usage) int { return cmp.Compare(x.cpu, y.cpu) })
	return uses[len(uses)/2], nil
}
