package report

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/internal/errorline"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// ErrOutput is the cause of a failure whose task has succeeded.
var ErrOutput = errors.New("an output cannot be moved into place")

// joinedOut matches the absolute path of {out} after another directory, in the message of a task.
var joinedOut = lazy.Regexp(`[^\s/:]//[^'"]*` + regexp.QuoteMeta(workdir.OutName))

// Tally counts the partitions of a run, and groups its failures.
type Tally struct {
	Counts sheaf.PartitionCounts
	// Summary is the agent's, once the run has ended.
	Summary sheaf.RunSummary
	// WasDrained reports that the run has ended early without stopping a task.
	WasDrained bool

	work       *workload.Work
	failures   failures
	rejected   map[int]rejection
	conflict   string    // how to avoid that two tasks write one path, if they have
	last       api.Ended // the last partition that has ended
	lastStderr string    // of the last one that has failed
}

// rejection is why a partition fails although its task has succeeded.
type rejection struct {
	err         error
	isCommit    bool
	isExplained bool
}

// NewTally returns the tally of planned work. progress may be nil.
func NewTally(w *workload.Work, progress *uptodate.Progress) *Tally {
	t := &Tally{work: w, rejected: map[int]rejection{}}
	if w.Request.Resume.SkipsItems() {
		t.Counts.Reused = progress.FinishedTasks()
	}
	if w.Plan != nil {
		t.Counts.Total = w.Plan.Len() + t.Counts.Reused
	}
	return t
}

// Add counts a partition as it has ended.
func (t *Tally) Add(e api.Ended) {
	t.last = e
	if e.State == sheaf.PartitionFailed {
		t.Counts.Failed++
	} else {
		t.Counts.Succeeded++
	}
}

// AddInvalid counts a partition as failed whose success means nothing.
func (t *Tally) AddInvalid(e api.Ended, err error) { t.reject(e, rejection{err: err}) }

// AddUncommitted counts a partition as failed whose files cannot be moved into place.
func (t *Tally) AddUncommitted(e api.Ended, err error) {
	t.reject(e, rejection{err: err, isCommit: true})
	t.conflict = cmp.Or(t.conflict, conflictHint(err))
}

func (t *Tally) reject(e api.Ended, r rejection) {
	t.last = e
	t.Counts.Failed++
	t.rejected[e.Partition] = r
}

// StateOf returns the state in which a partition was counted.
func (t *Tally) StateOf(e api.Ended) sheaf.PartitionState {
	if _, isRejected := t.rejected[e.Partition]; isRejected {
		return sheaf.PartitionFailed
	}
	return e.State
}

// IsExplained reports whether Explain has got a partition whose task has succeeded.
func (t *Tally) IsExplained(e api.Ended) bool { return t.rejected[e.Partition].isExplained }

// Explain enters a partition that was counted as failed into the summary, and describes it in a line. stderr is the end of its log.
func (t *Tally) Explain(e api.Ended, stderr string) string {
	t.lastStderr = stderr
	r, isRejected := t.rejected[e.Partition]
	if isRejected {
		r.isExplained = true
		t.rejected[e.Partition] = r
	}
	command := t.work.Command
	f := failure{partition: e.Partition, label: t.work.Label(e.Partition), host: e.Host}
	switch {
	case r.isCommit:
		f.cause, f.message = ErrOutput.Error(), r.err.Error()
		if t.work.Request.Output.Bucket != nil {
			f.cause = "an output cannot be uploaded"
			if cause, ok := errors.AsType[*sheaf.Error](r.err); ok {
				f.hint = cause.Hint
			}
		}
	case isRejected:
		f.cause, f.hint = r.err.Error(), missedHint(r.err)
	default:
		f.message = strings.ToValidUTF8(errorline.Find(errorline.JoinExcerpt(shellscript.WithoutReports(stderr))), "\uFFFD")
		f.cause, f.hint = DescribeFailure(t.work, e, stderr)
		if command.WritesOut() && !command.NeedsRelativeOut() && joinedOut.MatchString(f.message) {
			f.hint = "{out} is an absolute path, but the program puts a directory before it: write ./{out}, which is relative if -o is"
		}
	}
	t.failures.add(f)
	return strings.TrimPrefix(workload.Shorten(f.label)+": "+f.describe()+onHost(e), ": ")
}

// Ended returns the number of partitions that have ended in this run.
func (t *Tally) Ended() int { return t.Counts.Succeeded + t.Counts.Failed }

// Total returns the number of partitions. For URLs, only the run knows it.
func (t *Tally) Total() int { return max(t.Counts.Total, t.Summary.Partitions.Total, t.Ended()) }

// Unfinished returns the number of partitions that have not ended.
func (t *Tally) Unfinished() int { return t.Total() - t.Ended() - t.Counts.Reused }
