package executor

import (
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/secret"
)

// maxHeld bounds the held output that cannot be masked yet. Drivers that respect the flow control of logs never reach it.
const maxHeld = 2 << 20

// masks hides the secrets in the two streams of a task. Both are nil in a run without secrets.
type masks struct{ stdout, stderr *secret.Masker }

// apply returns a piece of a log with its secrets masked. The result is valid until the next call.
func (m *masks) apply(set *secret.Set, piece logPiece) []byte {
	masker := &m.stdout
	if piece.stderr {
		masker = &m.stderr
	}
	if *masker == nil {
		*masker = set.Masker(piece.stderr)
	}
	return (*masker).Write(piece.data)
}

// flush writes the ends of the streams, which were kept back because a secret might have begun there.
func (m *masks) flush(write func(stderr bool, rest []byte)) {
	if m.stdout != nil {
		write(false, m.stdout.Flush())
	}
	if m.stderr != nil {
		write(true, m.stderr.Flush())
	}
}

// heldOutput is the output of a re-attached task that arrives before the secrets of its run have been read again. It is acknowledged only
// when it is written, so the task waits meanwhile.
type heldOutput struct {
	pieces    []logPiece
	bytes     int
	onWritten func() // set if the task has ended

	withheld      bool // the output can never be masked, and is dropped
	droppedStdout int64
}

func canMask(x *execution.Execution) bool {
	d := runState(x.Run)
	return !ensureTask(x).log.held.withheld && (d.secrets.set != nil || !secret.Needed(d.job))
}

func holdOutput(x *execution.Execution, piece logPiece) {
	held := &ensureTask(x).log.held
	held.pieces = append(held.pieces, piece)
	held.bytes += len(piece.data)
	if held.bytes > maxHeld || runState(x.Run).secrets.lost {
		withholdOutput(x)
	}
}

// withholdOutput drops the held output, and counts the dropped bytes of stdout for the log.
func withholdOutput(x *execution.Execution) {
	held := &ensureTask(x).log.held
	for _, piece := range held.pieces {
		if !piece.stderr {
			held.droppedStdout += int64(len(piece.data))
		}
		runState(x.Run).driver.AckLog(x.ID, len(piece.data))
	}
	held.pieces, held.withheld = nil, true
}

// recoverSecrets reads the secrets of a run with re-attached executions. The executions do not need them, but
// their logs must be masked.
func (l *taskLogs) recoverSecrets(r *execution.Run) {
	d := runState(r)
	if !secret.Needed(d.job) || d.secrets.set != nil || d.readingSecrets {
		return
	}
	d.readingSecrets = true
	job := d.job
	l.loop.Go(func() {
		const forever = time.Duration(1 << 62)
		set, err := readSecrets(l.loop.Context(), l.link, r.BaseID(), job, forever)
		l.loop.Post(func() {
			d.readingSecrets = false
			switch {
			case d.secrets.set != nil: // a preparation has read them meanwhile
			case err == nil:
				d.secrets.set = set
			case l.loop.Stopping():
				return
			default:
				l.loop.Log.Warn("secrets of a re-attached run cannot be read: its logs are withheld", "run", r.ID, "error", err)
				d.secrets.lost = true
			}
			for x := range r.Executions {
				if findTask(x) != nil {
					l.releaseHeld(x)
				}
			}
		})
	})
}

// releaseHeld writes the held output of x now that the secrets of its run are known, or withholds it if they are lost.
func (l *taskLogs) releaseHeld(x *execution.Execution) {
	held := &ensureTask(x).log.held
	unmaskable := runState(x.Run).secrets.lost && len(held.pieces) > 0
	if held.withheld || unmaskable {
		withholdOutput(x)
	}
	pieces := held.pieces
	held.pieces, held.bytes = nil, 0
	for _, piece := range pieces {
		l.write(x, piece)
	}
	if held.onWritten != nil {
		l.end(x, held.onWritten)
	}
}
