package via

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/internal/phrase"
)

// follower prints the output of a command on the host, each byte once.
type follower struct {
	command *command
	syncer  *syncer // nil for a query
	run     host.Run
	// ownsRun means that Ctrl-C stops the run. Otherwise it only ends this command.
	ownsRun bool

	console *progress.Console
	printed host.Position
	// isUnread means that the reader of stdout has exited, so that the run is being stopped.
	isUnread bool
	// isDraining means that a first Ctrl-C lets the tasks of -done finish.
	isDraining atomic.Bool
}

func newFollower(c *command, s *syncer, run host.Run, ownsRun bool) *follower {
	return &follower{command: c, syncer: s, run: run, ownsRun: ownsRun, console: progress.NewConsole(c.ui)}
}

// context returns the context that ends this command.
func (f *follower) context() context.Context {
	if f.ownsRun {
		return context.Background()
	}
	return f.command.interrupted
}

// finish follows a run to its end, fetches what it has left, and returns its outcome.
func (f *follower) finish() error {
	if err := f.follow(false); err != nil {
		return err
	}
	unlock, err := f.syncer.lock(f.context())
	if err != nil {
		return err
	}
	defer unlock()
	if err := f.command.do(f.context(), func() error { return f.syncer.pullEnded(f.run.Out) }); err != nil {
		return err
	}
	if err := f.outcome(); err != nil {
		return err
	}
	return f.syncer.outcome()
}

// outcome returns the error with which the command on the host has ended.
func (f *follower) outcome() error {
	switch end := f.run.End; {
	case end.IsLost:
		return exit.Errorf(exit.Failure, "the command on %s has vanished, as in a restart of the host\n"+
			"to continue a run, repeat it with -resume, or with its -done", f.command.hostName())
	case f.isUnread && !end.IsComplete:
		return exit.Errorf(exit.Cancelled, "standard output was closed: the run was stopped")
	case end.ExitCode != exit.OK:
		return &exit.Error{Code: end.ExitCode}
	}
	return nil
}

// follow prints output until the command has ended, or has submitted its run.
func (f *follower) follow(untilSubmitted bool) error {
	return f.command.do(f.context(), func() error {
		client, id := f.command.client, f.run.ID
		if f.ownsRun {
			defer f.forwardInterrupts(client, id)()
		}
		ctx, cancel := context.WithCancel(context.Background())
		var fetching sync.WaitGroup
		defer fetching.Wait()
		defer cancel()
		if out, ok := strings.CutSuffix(f.run.Out, "/"); ok && !untilSubmitted {
			fetching.Go(func() { f.syncer.pullAsTheyAppear(ctx, out) })
		}
		return f.print(ctx, host.FollowRequest{ID: id, From: f.printed, UntilSubmitted: untilSubmitted})
	})
}

// forwardInterrupts passes Ctrl-C to the host, and with -done the second one too. After a break, the events end with an error.
func (f *follower) forwardInterrupts(client *host.Client, id string) (stop func()) {
	ctx, drains := f.command.interrupted, f.command.line.last("done") != ""
	restore := func() {}
	if f.isDraining.Load() { // the request may have been lost with a connection
		_ = client.Stop(id)
	} else if drains {
		restore = exit.DivertInterrupt(ctx, func() {
			f.isDraining.Store(true)
			_ = client.Stop(id)
		})
	}
	unregister := context.AfterFunc(ctx, func() {
		if client.Stop(id) == nil && f.isDraining.Load() {
			_ = client.StopTasks(id)
		}
	})
	return func() {
		restore()
		unregister()
	}
}

func (f *follower) print(ctx context.Context, request host.FollowRequest) error {
	var hideBar func()
	run, err := f.command.client.Follow(request, func(e host.Event) error {
		if e.Run == nil || e.Run.Status == nil {
			return f.write(e)
		}
		f.console.SetCounts(e.Run.Status.Partitions)
		if hideBar == nil && e.Run.Status.Partitions.Total > 1 {
			hideBar = f.console.ShowBar(ctx, time.Now().Add(-e.Run.Elapsed))
		}
		return nil
	})
	if hideBar != nil {
		hideBar()
	}
	if err == nil && run.End == nil && !(request.UntilSubmitted && run.Status != nil) {
		err = errors.New("the host has ended the output before the command")
	}
	if err == nil {
		f.run = run
	}
	return err
}

func (f *follower) write(e host.Event) error {
	var err error
	if !f.isUnread {
		err = f.console.Write(e.IsStderr, "", e.Output)
	}
	switch isClosed := errors.Is(err, syscall.EPIPE); {
	case isClosed && f.ownsRun:
		if err := f.command.client.Stop(f.run.ID); err != nil {
			return err
		}
		f.isUnread = true
	case isClosed:
		return &exit.Error{Code: exit.Interrupted}
	case err != nil:
		return fmt.Errorf("write to stdout: %s", phrase.WithHint(err))
	}
	if e.IsStderr {
		f.printed.Stderr += int64(len(e.Output))
	} else {
		f.printed.Stdout += int64(len(e.Output))
	}
	return nil
}
