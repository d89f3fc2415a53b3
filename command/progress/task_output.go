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
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// MaxLineBytes is the longest line of a log that is printed in one piece.
	MaxLineBytes = 64 << 10
	// MaxRecordRanges limits the partition ranges in one request for records, to keep the URL short.
	MaxRecordRanges = 500
	// delayPerState throttles polls of a large run, because each poll costs a few nanoseconds per partition.
	delayPerState = 100 * time.Nanosecond
)

// outputPrinter prints the output of a run's partitions as soon as they have ended.
type outputPrinter struct {
	OutputOptions
	client *api.Client
	run    string

	stdout taskStream
	stderr taskStream

	printed  []bool // by partition
	next     int    // the first partition that is not printed yet
	position logPosition
}

// logPosition records how many bytes of a partition's logs are printed.
type logPosition struct {
	partition int
	attempt   uint32
	out, err  int64
}

// errLongLog stops a stream of records at a partition whose logs exceed one record. It is faster to read those directly.
var errLongLog = errors.New("the logs of the partition are long")

// stdoutError is a failed write to stdout.
type stdoutError struct{ error }

func (e stdoutError) Unwrap() error { return e.error }

// OutputOptions are the options of [WatchOutput].
type OutputOptions struct {
	Unordered     bool   // print partitions as they end, not by index
	BeforeLongLog func() // if set, it is called before each long log is copied
}

// WatchOutput is like [Watch], and also prints the output of each partition when it has ended. If a write to stdout fails, it
// returns immediately.
func WatchOutput(parent context.Context, ui *output.UI, c *api.Client, run string, opts OutputOptions) (sheaf.RunSummary, error) {
	output.IgnoreSIGPIPE()
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	runCtx, runEnded := context.WithCancel(ctx)
	defer runEnded()

	d, refresh := newDisplay(ui)
	terminal, _ := d.(*terminalDisplay)
	p := &outputPrinter{
		OutputOptions: opts, client: c, run: run,
		stdout: taskStream{out: ui.Stdout, display: terminal}, stderr: taskStream{out: ui.Stderr, display: terminal},
	}
	printErr := make(chan error, 1)
	go func() {
		err := p.follow(ctx, runCtx)
		if err != nil {
			cancel(err)
		}
		printErr <- err
	}()
	s, err := poll(ctx, c, run, d, refresh)
	runEnded()
	if err == nil {
		select {
		case err = <-printErr:
		case <-ctx.Done(): // the reader of stdout may be blocked forever
			err = &exit.Error{Code: exit.Code(ctx.Err())}
		}
	}
	if ctx.Err() != nil && parent.Err() == nil {
		err = context.Cause(ctx)
	}
	return s, err
}

// follow prints the output of partitions as they end. Once runCtx is done, it prints the remaining ones and returns.
func (p *outputPrinter) follow(ctx, runCtx context.Context) error {
	var index uint64
	var failingSince time.Time
	for polls := 0; ; polls++ {
		final := runCtx.Err() != nil
		readCtx, read := runCtx, api.Read{Index: index, Wait: lineRefresh}
		if final {
			readCtx, read = ctx, api.Read{}
		}
		states, meta, err := p.client.Grid(readCtx, p.run, read)
		if err == nil {
			index = meta.Index
			err = p.print(ctx, states, final)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil && final:
			return nil
		case err == nil:
			failingSince = time.Time{}
		case !final && runCtx.Err() != nil && !errors.As(err, new(stdoutError)):
			continue
		case sheaf.ClassOf(err) != sheaf.Unavailable:
			return err
		case failingSince.IsZero():
			failingSince = time.Now()
		case time.Since(failingSince) > RetryTimeout:
			return err
		}
		delay := max(pollInterval, time.Duration(len(states))*delayPerState)
		switch {
		case err != nil:
			delay, index = RetryDelay, 0
		case polls < fastPolls:
			continue
		}
		_ = wait.Sleep(runCtx, delay) // the next iteration checks both contexts
	}
}

// print prints the partitions that have ended and are next in order. The final call prints all that are left.
func (p *outputPrinter) print(ctx context.Context, states []byte, final bool) error {
	p.printed = append(p.printed, make([]bool, len(states)-len(p.printed))...)
	for from := p.next; ; {
		var ready sheaf.Ranges
		ready, from = p.nextRanges(states, from, final)
		if len(ready) == 0 {
			break
		}
		err := p.client.Records(ctx, p.run, ready, true, p.printRecord)
		if errors.Is(err, errLongLog) {
			from = p.position.partition + 1
			err = p.printLongLog(ctx)
		}
		if err != nil {
			return err
		}
	}
	for p.next < len(p.printed) && p.printed[p.next] {
		p.next++
	}
	return nil
}

// nextRanges returns the next partitions to print, beginning at from, and the index at which to continue.
func (p *outputPrinter) nextRanges(states []byte, from int, final bool) (ready sheaf.Ranges, next int) {
	for i := from; i < len(states); i++ {
		state := sheaf.PartitionState(states[i] - '0')
		switch {
		case p.printed[i]:
		case state == sheaf.PartitionCancelled:
			p.printed[i] = true // it has no output
		case !state.Terminal():
			if !p.Unordered && !final {
				return ready, len(states)
			}
		case len(ready) == MaxRecordRanges && ready[len(ready)-1].Last < i-1:
			return ready, i
		default:
			ready = ready.Add(i)
		}
	}
	return ready, len(states)
}

// printRecord prints a partition's output, or the beginning of its long logs.
func (p *outputPrinter) printRecord(r api.Record) error {
	if p.position.partition == r.Partition && p.position.attempt == r.Attempt {
		return errLongLog // the previous stream broke off at this record
	}
	if err := p.stdout.write(r.Stdout, r.More); err != nil {
		return stdoutError{err}
	}
	_ = p.stderr.write(r.Stderr, r.More) // a closed stderr must not cut off stdout
	if r.More {
		p.position = logPosition{r.Partition, r.Attempt, int64(len(r.Stdout)), int64(len(r.Stderr))}
		return errLongLog
	}
	p.printed[r.Partition] = true
	return nil
}

// printLongLog prints the logs of one partition from p.position on.
func (p *outputPrinter) printLongLog(ctx context.Context) error {
	if p.BeforeLongLog != nil {
		p.BeforeLongLog()
	}
	err := p.readLog(ctx, api.LogOptions{Offset: p.position.out}, func(data []byte, more bool) error {
		if err := p.stdout.write(data, more); err != nil {
			return stdoutError{err}
		}
		p.position.out += int64(len(data))
		return nil
	})
	if err != nil {
		return err
	}
	err = p.readLog(ctx, api.LogOptions{Offset: p.position.err, Stderr: true}, func(data []byte, more bool) error {
		_ = p.stderr.write(data, more)
		p.position.err += int64(len(data))
		return nil
	})
	p.printed[p.position.partition] = err == nil
	return err
}

// readLog reads a log in chunks. It ends with an empty chunk for which more is false.
func (p *outputPrinter) readLog(ctx context.Context, o api.LogOptions, handle func(data []byte, more bool) error) error {
	o.Attempt = p.position.attempt
	body, err := p.client.Log(ctx, p.run, p.position.partition, o)
	if err != nil {
		return err
	}
	defer body.Close()
	for buf := make([]byte, 256<<10); ; {
		n, err := body.Read(buf)
		if n > 0 {
			if err := handle(buf[:n], true); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return handle(nil, false)
		} else if err != nil {
			return sheaf.Unavailable.Errorf("read the log of partition %d", p.position.partition).WithCause(err)
		}
	}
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
	if end := bytes.LastIndexByte(data, '\n') + 1; more && len(data)-end <= MaxLineBytes {
		data, s.partial = data[:end], bytes.Clone(data[end:])
	}
	var lines strings.Builder
	for line := range strings.Lines(string(data)) {
		lines.WriteString(output.Escape(strings.TrimSuffix(line, "\n")) + "\n")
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
	p := &outputPrinter{
		client: c, run: string(s.ID), stdout: taskStream{out: stdout}, stderr: taskStream{out: ui.Stderr},
		printed: make([]bool, s.Reduce.Index+1), position: logPosition{partition: s.Reduce.Index, attempt: s.Reduce.Attempt},
	}
	if err := p.printLongLog(ctx); err != nil && !IsClosedPipe(err) {
		return fmt.Errorf("print the output of the reduce: %w", err)
	}
	return nil
}

// ReduceEnded reports whether the run has a reduce whose logs are complete.
func ReduceEnded(s sheaf.RunSummary) bool {
	r := s.Reduce
	return r != nil && r.Node != "" && (r.State == sheaf.PartitionSucceeded || r.State == sheaf.PartitionFailed)
}
