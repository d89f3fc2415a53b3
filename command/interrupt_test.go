package command

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// TestInterruptEndsBlockedCommands: Ctrl-C did nothing while a command read stdin, a FIFO or a terminal.
func TestInterruptEndsBlockedCommands(t *testing.T) {
	for _, args := range [][]string{
		{"job", "run", "--local", "--rows", "-", "--", "echo"}, {"job", "run", "--local", "-"}, {"job", "validate", "-"},
	} {
		synctest.Test(t, func(t *testing.T) {
			in, keyboard := io.Pipe()
			defer keyboard.CloseWithError(io.ErrClosedPipe)
			e := &env{in: in, out: io.Discard, err: io.Discard}
			root := e.root()
			root.SetArgs(args)
			ctx, interrupt := context.WithCancel(t.Context())
			go func() {
				synctest.Wait()
				interrupt()
			}()
			if got := exitCode(e.execute(ctx, root)); got != exitInterrupts {
				t.Errorf("%q: got exit code %d, want %d", args, got, exitInterrupts)
			}
		})
	}
}

func TestInterruptWaitsForAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		interrupt()
		want := errors.New("stopped in order")
		if got := untilInterrupted(ctx, interruptGrace, func() bool { return true }, func() error {
			<-time.After(time.Minute)
			return want
		}); !errors.Is(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
