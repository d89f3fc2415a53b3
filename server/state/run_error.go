package state

import (
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/internal/errorline"
	"github.com/sheaf-run/agent/sheaf"
)

// FailureSummary returns the error of a run whose partitions failed: their number, and the most common cause. With quote,
// it ends with the line that a task printed about that cause.
func (r *Run) FailureSummary(c sheaf.PartitionCounts, quote bool) string {
	if r.Stage.Error != "" && c.Failed == 0 {
		return r.Stage.Error
	}
	summary := fmt.Sprintf("%d of %d partitions failed", c.Failed, c.Total)
	if c.Skipped > 0 {
		summary += fmt.Sprintf(" and %d were skipped", c.Skipped)
	} else if c.Cancelled > 0 && r.Stop == StopNone {
		summary += fmt.Sprintf(" and %d stayed cancelled", c.Cancelled)
	}
	if n := r.Job.Failure.Tolerate.Of(c.Total); n > 0 {
		summary += fmt.Sprintf(", %d are tolerated", n)
	}
	e := r.Errors.mostCommon()
	if e == nil {
		return summary
	}
	prefix, line := "", LastLine(e.Group.Example)
	if p := e.Group.ExamplePartition; p != nil {
		prefix, line = fmt.Sprintf("partition %d: ", *p), errorline.Find(e.Group.Example)
	} else if len(e.Group.Partitions) > 0 {
		prefix = fmt.Sprintf("partition %d: ", e.Group.Partitions[0].First)
	}
	if !quote {
		line = ""
	}
	return summary + "; " + prefix + AppendCause(e.Group.Message, line)
}

// mostCommon returns the largest group of the highest rank. It may return nil.
func (l *ErrorLog) mostCommon() (best *ErrorEntry) {
	if l == nil {
		return nil
	}
	for i := range l.Groups {
		if e := &l.Groups[i]; best == nil || e.rank() > best.rank() || e.rank() == best.rank() && e.Group.Count > best.Group.Count {
			best = e
		}
	}
	return best
}

// rank prefers groups with a partition that failed permanently, and among them those with one cause.
func (e *ErrorEntry) rank() int {
	switch {
	case !e.Final:
		return 0
	case e.mixed():
		return 1
	}
	return 2
}

// PlainError returns why a run failed without any text that a task printed. Error may quote stderr, which is only for
// callers who may read outputs. c are the run's counts.
func (r *Run) PlainError(c sheaf.PartitionCounts) string {
	switch stop := r.Stop; {
	case stop == StopAfterRun:
		return "a run that it comes after did not succeed"
	case stop == StopAfter || stop == StopExit || stop == StopNone && r.FailsWith(c):
		return r.FailureSummary(c, false)
	case stop == StopNone && r.Reduce.Error != "":
		summary := fmt.Sprintf("reduce %q failed", r.Job.Reduce.Name)
		if r.Reduce.Failure == sheaf.FailExit {
			summary += fmt.Sprintf(": exit code %d", r.Reduce.ExitCode)
		}
		return summary
	}
	return r.Error
}

// LastLine returns the last line of stderr that is not empty.
func LastLine(stderr string) string {
	stderr = strings.TrimRight(stderr, "\n\r \t")
	return strings.TrimSpace(stderr[strings.LastIndexByte(stderr, '\n')+1:])
}

// AppendCause appends a line of stderr to a message. Either may be empty.
func AppendCause(message, line string) string {
	if message == "" || line == "" {
		return message + line
	}
	return message + ": " + line
}
