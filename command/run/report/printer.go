// Package report shows a run to its user: the output of its tasks in order, the summary, results.csv and the exit code.
package report

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// replayBufferSize is the size of one read of the stdout that an earlier run has saved.
	replayBufferSize = 64 << 10
	// stderrTailBytes is how much of the end of stderr is searched for the cause of a failure. It has room for a stack trace.
	stderrTailBytes = 16 << 10
)

// Printer writes the output of tasks one after the other, and between them the stdout of the items that earlier runs have finished. Only
// Err and SetCounts may be called concurrently with its other methods.
type Printer struct {
	work    *workload.Work
	console *progress.Console
	earlier *uptodate.Progress // nil unless it has items to replay

	stdoutErr atomic.Pointer[error]
	buffer    []byte // for replays
	headers   headerFilter

	// These belong to the partition whose output is being printed.
	partition   int
	tag         string
	stderrTail  []byte
	stdoutBegun bool
}

// NewPrinter returns the printer of planned work. earlier may be nil.
func NewPrinter(ui *output.UI, w *workload.Work, earlier *uptodate.Progress) *Printer {
	p := &Printer{work: w, console: progress.NewConsole(ui)}
	if w.Request.Resume.SkipsItems() {
		p.earlier = earlier
	}
	return p
}

// Err returns the error of a write to stdout, if one has failed.
func (p *Printer) Err() error {
	if err := p.stdoutErr.Load(); err != nil {
		return *err
	}
	return nil
}

func (p *Printer) noteErr(err error) {
	if err != nil {
		p.stdoutErr.Store(new(err))
	}
}

// ShowProgress keeps a progress bar on a terminal until the returned function is called.
func (p *Printer) ShowProgress(ctx context.Context, counts sheaf.PartitionCounts) (stop func()) {
	if p.work.Once() {
		return func() {}
	}
	p.SetCounts(counts)
	return p.console.ShowBar(ctx, time.Now())
}

// SetCounts updates the progress bar.
func (p *Printer) SetCounts(counts sheaf.PartitionCounts) { p.console.SetCounts(counts) }

// Write prints a chunk of a partition's output.
func (p *Printer) Write(partition int, stderr bool, data []byte) {
	p.begin(partition)
	p.replayBefore(partition)
	if stderr {
		p.stderrTail = append(p.stderrTail, data[max(len(data)-stderrTailBytes, 0):]...)
		if extra := len(p.stderrTail) - stderrTailBytes; extra > stderrTailBytes {
			p.stderrTail = slices.Delete(p.stderrTail, 0, extra)
		}
		if p.work.Command.HasChecks() { // the summary names the step
			data = []byte(shellscript.WithoutReports(string(data)))
		}
	} else {
		if !p.stdoutBegun && p.work.Pieces != nil {
			p.headers.begin(p.work.Pieces, p.work.FirstItem(partition))
		}
		p.stdoutBegun, data = true, p.headers.pass(data)
	}
	if p.work.Request.Output.Tag && p.tag == "" && !p.work.Once() {
		p.tag = phrase.Escape(p.work.Label(partition)) + "\t"
	}
	p.noteErr(p.console.Write(stderr, p.tag, data))
}

// HasBegunStdout reports whether some stdout of a partition is printed, and its end is not.
func (p *Printer) HasBegunStdout(partition int) bool {
	return p.partition == partition && p.stdoutBegun
}

// End ends the output of a partition, and returns the end of its stderr.
func (p *Printer) End(partition int) (stderr string) {
	p.begin(partition)
	stderr = string(p.stderrTail)
	p.Flush()
	return stderr
}

// begin ends the output of an earlier partition that was printed live and then cancelled, so that it never reached End.
func (p *Printer) begin(partition int) {
	if partition != p.partition {
		p.Flush()
		p.partition = partition
	}
}

// Flush ends the output of the current partition.
func (p *Printer) Flush() {
	if rest := p.headers.end(); len(rest) > 0 {
		p.noteErr(p.console.Write(false, p.tag, rest))
	}
	if !p.work.Once() {
		p.noteErr(p.console.EndLines(p.work.Request.Output.Tag))
	}
	p.tag, p.stdoutBegun = "", false
	p.stderrTail = p.stderrTail[:0]
}

// ReplayRest prints the stdout of the finished items after the last partition.
func (p *Printer) ReplayRest() { p.replayBefore(math.MaxInt) }

// replayBefore prints the stdout of the finished items that precede a partition, or of all if there is no such partition.
func (p *Printer) replayBefore(partition int) {
	if p.earlier == nil {
		return
	}
	before := math.MaxInt
	if partition < p.work.Plan.Len() && !p.work.Request.Output.Unordered {
		before = p.work.FirstMember(partition)
	}
	p.noteErr(p.earlier.Replay(before, p.replay))
}

// replay prints the stdout of a finished task that had count members, starting with first.
func (p *Printer) replay(first, count int, stdout io.Reader) error {
	tagged, tag := p.work.Request.Output.Tag, ""
	if tagged {
		tag = phrase.Escape(p.work.List.TaskName(first, count)) + "\t"
	}
	if p.buffer == nil {
		p.buffer = make([]byte, replayBufferSize)
	}
	if p.work.Pieces != nil {
		p.headers.begin(p.work.Pieces, first)
	}
	for {
		n, readErr := stdout.Read(p.buffer)
		data := p.headers.pass(p.buffer[:n])
		if readErr != nil {
			data = append(data, p.headers.end()...)
		}
		if err := p.console.Write(false, tag, data); err != nil {
			return err
		}
		if errors.Is(readErr, io.EOF) {
			break
		}
		if readErr != nil {
			return readErr
		}
	}
	return p.console.EndLines(tagged)
}
