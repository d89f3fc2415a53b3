package command

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxRecordRanges is how many ranges of partitions one request for records names. It keeps the URL short.
	maxRecordRanges = 500
	// pausePerState makes the reads of a large run's states rare, because each takes a few nanoseconds per partition.
	pausePerState = 100 * time.Nanosecond
)

// outputPrinter prints the output of a run's partitions as soon as they have ended.
type outputPrinter struct {
	*env
	client    *api.Client
	run       string
	unordered bool // in order of completion, not of partitions
	stdout    taskStream
	stderr    taskStream

	printed []bool // by partition
	next    int    // the first partition that is not printed
	begun   begunLogs
}

// begunLogs says how many bytes of a partition's logs are printed.
type begunLogs struct {
	partition int
	attempt   uint32
	out, err  int64
}

// errLong ends a stream of records at a partition whose logs are longer than a record's first piece. They are faster
// read as they are.
var errLong = errors.New("the logs of the partition are long")

// unwritable is the error of standard output.
type unwritable struct{ error }

func (u unwritable) Unwrap() error { return u.error }

// watchOutput follows a run like watch, and prints the output of its partitions meanwhile. If standard output fails, it
// returns at once.
func (e *env) watchOutput(caller context.Context, c *api.Client, run string, unordered bool) (sheaf.RunSummary, error) {
	outliveLogReader()
	ctx, stop := context.WithCancelCause(caller)
	defer stop(nil)
	running, over := context.WithCancel(ctx)
	defer over()
	v, every := e.view()
	live, _ := v.(*bars)
	p := &outputPrinter{env: e, client: c, run: run, unordered: unordered, stdout: taskStream{to: e.out, bars: live},
		stderr: taskStream{to: e.err, bars: live}}
	ended := make(chan error, 1)
	go func() {
		err := p.follow(ctx, running)
		if err != nil {
			stop(err)
		}
		ended <- err
	}()
	s, err := follow(ctx, c, run, v, every)
	over()
	if err == nil {
		select {
		case err = <-ended:
		case <-ctx.Done(): // the reader of the output may never go on
			err = &outcome{code: exitCode(ctx.Err())}
		}
	}
	if ctx.Err() != nil && caller.Err() == nil {
		err = context.Cause(ctx)
	}
	return s, err
}

// follow prints the output of partitions as they end while the run is running, and then that of all others.
func (p *outputPrinter) follow(ctx, running context.Context) error {
	var index uint64
	var failing time.Time
	for reads := 0; ; reads++ {
		last := running.Err() != nil
		at, read := running, api.Read{Index: index, Wait: refreshElsewhere}
		if last {
			at, read = ctx, api.Read{}
		}
		states, m, err := p.client.Grid(at, p.run, read)
		if err == nil {
			index = m.Index
			err = p.print(ctx, states, last)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil && last:
			return nil
		case err == nil:
			failing = time.Time{}
		case !last && running.Err() != nil && !errors.As(err, new(unwritable)):
			continue
		case sheaf.ClassOf(err) != sheaf.Unavailable:
			return err
		case failing.IsZero():
			failing = time.Now()
		case time.Since(failing) > patience:
			return err
		}
		pause := max(betweenReads, time.Duration(len(states))*pausePerState)
		switch {
		case err != nil:
			pause, index = retryWatch, 0
		case reads < quickReads:
			continue
		}
		select {
		case <-time.After(pause):
		case <-running.Done():
		}
	}
}

// print prints the partitions that have ended and are due. The last call prints all that are left.
func (p *outputPrinter) print(ctx context.Context, states []byte, last bool) error {
	p.printed = append(p.printed, make([]bool, len(states)-len(p.printed))...)
	for from := p.next; ; {
		var due sheaf.Ranges
		due, from = p.due(states, from, last)
		if len(due) == 0 {
			break
		}
		err := p.client.Records(ctx, p.run, due, true, p.record)
		if errors.Is(err, errLong) {
			from = p.begun.partition + 1
			err = p.rest(ctx)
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

// due returns the next partitions to print, beginning at from, and where to continue.
func (p *outputPrinter) due(states []byte, from int, last bool) (due sheaf.Ranges, next int) {
	for i := from; i < len(states); i++ {
		state := sheaf.PartitionState(states[i] - '0')
		switch {
		case p.printed[i]:
		case state == sheaf.PartitionCancelled:
			p.printed[i] = true // it has no output
		case !state.Terminal():
			if !p.unordered && !last {
				return due, len(states)
			}
		case len(due) > 0 && due[len(due)-1].Last == i-1:
			due[len(due)-1].Last = i
		case len(due) == maxRecordRanges:
			return due, i
		default:
			due = append(due, sheaf.Range{First: i, Last: i})
		}
	}
	return due, len(states)
}

// record prints a partition's output, or the first piece of long logs.
func (p *outputPrinter) record(r api.Record) error {
	if p.begun.partition == r.Partition && p.begun.attempt == r.Attempt {
		return errLong // it is the one at which the last stream broke
	}
	if err := p.stdout.write(r.Stdout, r.More); err != nil {
		return unwritable{err}
	}
	_ = p.stderr.write(r.Stderr, r.More) // without a reader of stderr, stdout still counts
	if r.More {
		p.begun = begunLogs{r.Partition, r.Attempt, int64(len(r.Stdout)), int64(len(r.Stderr))}
		return errLong
	}
	p.printed[r.Partition] = true
	return nil
}

// rest prints the rest of long logs.
func (p *outputPrinter) rest(ctx context.Context) error {
	if p.untune != nil {
		p.untune() // tuned, this takes an eighth longer
	}
	err := p.log(ctx, api.LogOptions{Offset: p.begun.out}, func(text []byte, more bool) error {
		if err := p.stdout.write(text, more); err != nil {
			return unwritable{err}
		}
		p.begun.out += int64(len(text))
		return nil
	})
	if err != nil {
		return err
	}
	err = p.log(ctx, api.LogOptions{Offset: p.begun.err, Stderr: true}, func(text []byte, more bool) error {
		_ = p.stderr.write(text, more)
		p.begun.err += int64(len(text))
		return nil
	})
	p.printed[p.begun.partition] = err == nil
	return err
}

// log reads a log in pieces. The last one is empty, and has no more behind it.
func (p *outputPrinter) log(ctx context.Context, o api.LogOptions, each func(text []byte, more bool) error) error {
	o.Attempt = p.begun.attempt
	body, err := p.client.Log(ctx, p.run, p.begun.partition, o)
	if err != nil {
		return err
	}
	defer body.Close()
	for piece := make([]byte, 256<<10); ; {
		n, err := body.Read(piece)
		if n > 0 {
			if err := each(piece[:n], true); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return each(nil, false)
		} else if err != nil {
			return sheaf.Unavailable.Errorf("read the log of partition %d", p.begun.partition).WithCause(err)
		}
	}
}

// taskStream writes what tasks printed: unchanged, except that on a terminal it escapes control characters, and ends the
// last line of each partition.
type taskStream struct {
	to   io.Writer
	bars *bars  // nil if there are none
	rest []byte // an unfinished line for the terminal
}

// write writes a piece of a partition's output. more says that others follow.
func (s *taskStream) write(text []byte, more bool) error {
	if !terminal(s.to) {
		if len(text) == 0 {
			return nil
		}
		_, err := s.to.Write(text)
		return err
	}
	text = append(s.rest, text...)
	s.rest = nil
	if end := bytes.LastIndexByte(text, '\n') + 1; more && len(text)-end <= maxLogLine {
		text, s.rest = text[:end], bytes.Clone(text[end:])
	}
	var lines strings.Builder
	for line := range strings.Lines(string(text)) {
		lines.WriteString(printable(strings.TrimSuffix(line, "\n")) + "\n")
	}
	if lines.Len() == 0 {
		return nil
	}
	if s.bars != nil {
		return s.bars.above(s.to, lines.String())
	}
	_, err := io.WriteString(s.to, lines.String())
	return err
}

// closedOutput reports whether err means that nobody reads standard output any more, as with `| head`.
func closedOutput(err error) bool {
	return errors.As(err, new(unwritable)) && errors.Is(err, syscall.EPIPE)
}
