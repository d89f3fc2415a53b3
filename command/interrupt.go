package command

import (
	"context"
	"time"

	"github.com/spf13/cobra"
)

const (
	// interruptGrace is how long a command may take to end after Ctrl-C. One that needs longer is blocked on a terminal, a
	// pipe or a FIFO, which no context interrupts.
	interruptGrace = time.Second
	// localGrace is that time for a local run, which cancels its partitions first.
	localGrace = 3 * time.Second
)

// execute runs a command so that it ends on Ctrl-C. An agent in this process takes as long as it needs to stop its tasks.
func (e *env) execute(ctx context.Context, root *cobra.Command) error {
	return untilInterrupted(ctx, interruptGrace, e.hostsAgent.Load, func() error { return root.ExecuteContext(ctx) })
}

// untilInterrupted returns the result of run. Once ctx has ended, it waits only for grace, unless mustFinish says so then.
// The caller must end the process, because run may still be blocked.
func untilInterrupted(ctx context.Context, grace time.Duration, mustFinish func() bool, run func() error) error {
	done := make(chan error, 1)
	go func() { done <- run() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(grace):
	}
	if mustFinish != nil && mustFinish() {
		return <-done
	}
	return &outcome{code: exitInterrupts}
}
