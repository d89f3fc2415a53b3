package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"
)

// use is what a command of the agent took.
type use struct {
	took   time.Duration
	cpu    time.Duration // of the command, and of the agent that it asked
	memory int64         // the most that the command had at once, in bytes
}

// command runs a command of the agent's binary. a is the agent that it asks, or nil.
func (b *bench) command(ctx context.Context, a *process, args ...string) (use, error) {
	cmd := exec.CommandContext(ctx, b.agent, args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+b.root)
	var before time.Duration
	if a != nil {
		cmd.Env = append(cmd.Env, "SHEAF_ADDR="+a.address)
		before = computed(a.PID())
	}
	var said bytes.Buffer
	cmd.Stderr = &said
	began := time.Now()
	if err := cmd.Run(); err != nil {
		return use{}, fmt.Errorf("%s: %w: %s", cmd, err, lastOf(said.String()))
	}
	u := use{took: time.Since(began), cpu: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}
	if a != nil {
		u.cpu += computed(a.PID()) - before
	}
	if r, ok := cmd.ProcessState.SysUsage().(*syscall.Rusage); ok {
		u.memory = r.Maxrss << 10
	}
	return u, nil
}

// repeats is how often a short command runs. Its start alone varies by as much as a small size of its work costs.
const repeats = 5

// repeated runs a command several times, and returns the median by CPU time.
func (b *bench) repeated(ctx context.Context, a *process, args ...string) (use, error) {
	uses := make([]use, b.scaled(repeats))
	for i := range uses {
		var err error
		if uses[i], err = b.command(ctx, a, args...); err != nil {
			return use{}, err
		}
	}
	slices.SortFunc(uses, func(x, y use) int { return cmp.Compare(x.cpu, y.cpu) })
	return uses[len(uses)/2], nil
}
