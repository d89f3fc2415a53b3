package report

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// Ending is how a run has ended, apart from its partitions.
type Ending struct {
	Interrupted bool
	Err         error // of the target, or of writing results.csv
	StdoutErr   error
}

// Outcome returns the error of the command, which has its exit code.
func (t *Tally) Outcome(e Ending) error {
	isClosed := errors.Is(e.StdoutErr, syscall.EPIPE)
	tolerated := t.work.Request.Failure.Policy.Tolerate.Of(t.Total())
	switch {
	case e.Interrupted:
		return &exit.Error{Code: exit.Interrupted, Err: e.Err}
	case e.Err != nil:
		return e.Err
	case e.StdoutErr != nil && !isClosed:
		return fmt.Errorf("write to standard output: %w", e.StdoutErr)
	case isClosed && t.Unfinished() > 0:
		return exit.Errorf(exit.Cancelled, "standard output was closed: the run was stopped")
	case t.work.Once() && t.Counts.Failed > 0:
		return t.taskOutcome()
	case t.Summary.Error != "" && t.Counts.Failed == 0:
		message := strings.TrimSpace(output.Indent(t.Summary.Error, "  ")) + "\n" + pathHint(t.work, t.Summary.Error)
		return exit.Errorf(exit.RunFailed, "%s", strings.TrimSpace(message))
	case t.Unfinished() > 0, len(t.rejected) > 0, t.Counts.Failed > tolerated:
		return &exit.Error{Code: exit.RunFailed}
	}
	return nil
}

// taskOutcome returns the outcome of a command without items that has failed: that of its only task.
func (t *Tally) taskOutcome() error {
	e := t.last
	cause, hint := DescribeFailure(t.work, e, t.lastStderr)
	message := strings.TrimSpace(phrase.Escape(cause+onHost(e)) + "\n" + hint)
	switch err := t.rejected[e.Partition].err; {
	case missedHint(err) != "":
		return exit.Errorf(exit.RunFailed, "the task failed: %v\n%s", err, missedHint(err))
	case err != nil:
		return &exit.Error{Code: exit.RunFailed, Err: err}
	case e.Failure == sheaf.FailExit.String() && hint == "": // the task has said it all, as in a shell
		return &exit.Error{Code: e.ExitCode, OfTask: true}
	case e.Failure == sheaf.FailTimeout.String():
		return &exit.Error{Code: exit.TimedOut, Msg: cause}
	case e.ExitCode > 0:
		return &exit.Error{Code: e.ExitCode, Msg: message, OfTask: true}
	}
	return &exit.Error{Code: exit.RunFailed, Msg: message}
}
