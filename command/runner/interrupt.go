package runner

import (
	"context"
	"errors"
	"fmt"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// This file has what happens if the command stops watching before its runs have ended: after Ctrl-C, -timeout, a closed stdout or an error.

// leave lets the runs continue without this command.
func (s *session) leave(watchCtx context.Context, runs []sheaf.RunSummary, cause error) error {
	ids := output.RunIDs(s.pipeline.Runs)
	if watchCtx.Err() == nil && !progress.IsClosedPipe(cause) {
		for _, id := range ids {
			s.UI.Warnf("run %s was submitted, but cannot be followed", id)
		}
		return cause
	}
	s.layout.printContinuing(runs)
	switch {
	case !TimedOut(watchCtx):
		return &exit.Error{Code: exit.Interrupted}
	case s.pipeline.IsSingle:
		return exit.Errorf(exit.TimedOut, "%s has not ended within %s", ids[0], s.Timeout)
	}
	return exit.Errorf(exit.TimedOut, "the runs have not ended within %s", s.Timeout)
}

// stop stops the runs, and keeps what they have finished.
func (s *session) stop(watchCtx context.Context, cause error) error {
	ctx, p := context.WithoutCancel(watchCtx), s.pipeline
	var ids []sheaf.RunID
	for _, run := range p.Runs {
		ids = append(ids, run.ID)
	}
	s.conn.Flush(ctx, ids...)
	if err := p.Stop(ctx); err != nil {
		return errors.Join(cause, err)
	}
	switch {
	case progress.IsClosedPipe(cause):
		cause = s.endEarly(exit.Cancelled, "standard output was closed: the run was stopped")
	case TimedOut(watchCtx):
		cause = s.endEarly(exit.TimedOut, fmt.Sprintf("the run has not ended within %s and was stopped", s.Timeout))
	case watchCtx.Err() != nil:
		cause = s.endEarly(s.Style.InterruptCode, "interrupted: the run was stopped")
	}
	if s.Dir == "" || !s.Style.WritesUnfinished {
		return cause
	}
	runs, err := p.Summaries(ctx)
	if err == nil {
		s.conn.Agent().MustFinish()
		err = s.layout.writeUnfinished(ctx, runs)
	}
	if err != nil {
		s.UI.Warnf("the finished partitions are not in %s: %s", s.Dir, phrase.WithHint(err))
	}
	return cause
}

// endEarly returns the error of a command that has not done all its work, and says whether the next one continues that.
func (s *session) endEarly(code int, message string) error {
	if !s.keepsRuns() && !s.On.Standing {
		return exit.Errorf(code, "%s", message)
	}
	remedy := "finished partitions are kept: run the command again to continue"
	if s.Rerun {
		remedy += ", without -rerun"
	}
	return exit.Errorf(code, "%s\n%s", message, remedy)
}
