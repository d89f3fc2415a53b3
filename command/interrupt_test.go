package command

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"github.com/sheaf-run/agent/command/term/exit"
)

// TestInterruptEndsBlockedCommands: Ctrl-C did nothing while a command read stdin, a FIFO or a terminal.
func TestInterruptEndsBlockedCommands(t *testing.T) {
	for _, args := range [][]string{
		{"job", "run", "--local", "--rows", "-", "--", "echo"}, {"job", "run", "--local", "-"}, {"job", "validate", "-"},
	} {
		synctest.Test(t, func(t *testing.T) {
			in, keyboard := io.Pipe()
			defer keyboard.CloseWithError(io.ErrClosedPipe)
			root, _ := newRoot(in, io.Discard, io.Discard, args...)
			ctx, interrupt := context.WithCancel(t.Context())
			go func() {
				synctest.Wait()
				interrupt()
			}()
			err := exit.WithGrace(ctx, interruptGrace, nil, func() error { return root.ExecuteContext(ctx) })
			if got := exit.Code(err); got != exit.Interrupted {
				t.Errorf("%q: got exit code %d, want %d", args, got, exit.Interrupted)
			}
		})
	}
}
