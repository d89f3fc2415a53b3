package progress

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// MaxLineBytes is the longest line of a log that is printed in one piece.
	MaxLineBytes = 64 << 10
	// MaxRecordRanges limits the partition ranges in one request for records, to keep the URL short.
	MaxRecordRanges = 500
)

// outputPrinter prints the output of tasks.
type outputPrinter struct{ stdout, stderr taskStream }

// follower returns a follower that prints.
func (p *outputPrinter) follower(c *api.Client, run string) *Follower {
	return &Follower{
		Client: c, Run: run,
		Output:  func(_ int, stderr bool, data []byte) error { return p.write(stderr, data, true) },
		Printed: func(api.Ended) error { return errors.Join(p.write(false, nil, false), p.write(true, nil, false)) },
	}
}

func (p *outputPrinter) write(stderr bool, data []byte, more bool) error {
	if !stderr {
		return p.writeStdout(data, more)
	}
	if err := p.writeStdout(nil, false); err != nil { // an unfinished line of stdout comes first
		return err
	}
	_ = p.stderr.write(data, more) // a closed stderr must not cut off stdout
	return nil
}

func (p *outputPrinter) writeStdout(data []byte, more bool) error {
	if err := p.stdout.write(data, more); err != nil {
		return stdoutError{err}
	}
	return nil
}

// stdoutError is a failed write to stdout.
type stdoutError struct{ error }

func (e stdoutError) Unwrap() error { return e.error }

// OutputOptions are the options of [WatchOutput].
type OutputOptions struct {
	Unordered     bool   // print partitions as they end, not by index
	BeforeLongLog func() // if set, it is called before each long log is copied
	// Hides, if set, is called for each partition as it ends, and decides whether its output is left out.
	Hides func(api.Ended) bool
}

// WatchOutput is like [Watch], and also prints the output of each partition when it has ended. If a write to stdout fails, it
// returns immediately.
func WatchOutput(parent context.Context, ui *output.UI, c *api.Client, run string, opts OutputOptions) (sheaf.RunSummary, error) {
	output.IgnoreSIGPIPE()
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)

	d, refresh := newDisplay(ui)
	terminal, _ := d.(*terminalDisplay)
	p := &outputPrinter{taskStream{out: ui.Stdout, display: terminal}, taskStream{out: ui.Stderr, display: terminal}}
	f := p.follower(c, run)
	f.Unordered, f.BeforeLongLog = opts.Unordered, opts.BeforeLongLog
	if opts.Hides != nil {
		hidden, write := map[int]bool{}, f.Output
		f.Ended = func(e api.Ended) error {
			if opts.Hides(e) {
				hidden[e.Partition] = true
			}
			return nil
		}
		f.Output = func(partition int, stderr bool, data []byte) error {
			if hidden[partition] {
				return nil
			}
			return write(partition, stderr, data)
		}
	}
	var printErr error
	printed := make(chan struct{})
	go func() {
		defer close(printed)
		if printErr = f.Follow(ctx); printErr != nil {
			cancel(printErr)
		}
	}()
	s, err := poll(ctx, c, run, d, refresh)
	if err == nil {
		select {
		case <-printed:
			err = printErr
		case <-ctx.Done(): // the reader of stdout may be blocked forever
			err = &exit.Error{Code: exit.Code(ctx.Err())}
		}
	}
	if ctx.Err() != nil && parent.Err() == nil {
		err = context.Cause(ctx)
	}
	cancel(nil)
	select {
	case <-printed: // with the partitions that have finished behind an unfinished one
	case <-time.After(remainingTimeout):
	}
	return s, err
}

// taskStream writes the output of tasks. On a terminal it escapes control characters and terminates the last line of each partition;
// elsewhere it changes nothing.
type taskStream struct {
	out     io.Writer
	display *terminalDisplay // nil without a terminal
	partial []byte           // an unfinished line for the terminal
}

// write writes a chunk of a partition's output. more means that other chunks follow.
func (s *taskStream) write(data []byte, more bool) error {
	if !output.IsTerminal(s.out) {
		if len(data) == 0 {
			return nil
		}
		_, err := s.out.Write(data)
		return err
	}
	data = append(s.partial, data...)
	s.partial = nil
	end := bytes.LastIndexByte(data, '\n') + 1
	if more && len(data)-end <= MaxLineBytes {
		data, s.partial = data[:end], bytes.Clone(data[end:])
	}
	var lines strings.Builder
	for line := range strings.Lines(string(data)) {
		lines.WriteString(phrase.Escape(strings.TrimSuffix(line, "\n")) + "\n")
	}
	if lines.Len() == 0 {
		return nil
	}
	if s.display != nil {
		return s.display.writeAbove(s.out, lines.String())
	}
	_, err := io.WriteString(s.out, lines.String())
	return err
}

// IsClosedPipe reports whether err means that the reader of stdout has exited, as with `| head`.
func IsClosedPipe(err error) bool {
	return errors.As(err, new(stdoutError)) && errors.Is(err, syscall.EPIPE)
}

// PrintReduce prints the logs of a finished run's reduce. With -json, -t or -q, its stdout goes to stderr.
func PrintReduce(ctx context.Context, ui *output.UI, c *api.Client, s sheaf.RunSummary) error {
	if !ReduceEnded(s) {
		return nil
	}
	stdout := ui.Stdout
	if ui.Structured() {
		stdout = ui.Stderr
	}
	p := &outputPrinter{taskStream{out: stdout}, taskStream{out: ui.Stderr}}
	err := p.follower(c, string(s.ID)).print(ctx, api.Ended{Partition: s.Reduce.Index, Attempt: s.Reduce.Attempt, More: true})
	if err != nil && !IsClosedPipe(err) {
		return fmt.Errorf("print the output of the reduce: %w", err)
	}
	return nil
}

// ReduceEnded reports whether the run has a reduce whose logs are complete.
func ReduceEnded(s sheaf.RunSummary) bool {
	r := s.Reduce
	return r != nil && r.Node != "" && (r.State == sheaf.PartitionSucceeded || r.State == sheaf.PartitionFailed)
}
