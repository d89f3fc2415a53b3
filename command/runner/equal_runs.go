package runner

import (
	"context"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
)

// awaitEqualRuns waits for the unfinished runs of jobs with reuse, in order. A run reuses only what is committed when it begins, so beside
// an equal one it would repeat the rest. That one is most likely this command's own, from before a Ctrl-C.
func (s *session) awaitEqualRuns(ctx context.Context) error {
	if s.Detach || s.Rerun {
		return nil
	}
	waitCtx, cancel := WithTimeout(ctx, s.Timeout, 0)
	defer cancel()
	for _, job := range s.pipeline.Jobs {
		for job.Reuse {
			id, found := s.findEqualRun(ctx, job)
			if !found {
				break
			}
			if err := s.awaitRun(waitCtx, id); err != nil {
				return err
			}
		}
	}
	return nil
}

// findEqualRun leaves errors to the submission. It ignores the run of -id, which the submission returns.
func (s *session) findEqualRun(ctx context.Context, job *sheaf.Job) (id sheaf.RunID, found bool) {
	plan, _ := s.conn.Client().Plan(ctx, *job)
	if slices.Contains(plan.Unfinished, sheaf.RunID(s.ID)) {
		return "", false
	}
	for _, id := range plan.Unfinished {
		run, _, err := s.conn.Client().Run(ctx, string(id), api.Read{})
		if err == nil && hasSameRows(job, &run.Job) {
			return id, true
		}
	}
	return "", false
}

// hasSameRows compares the rows of a job with their digest in an otherwise equal one that was submitted.
func hasSameRows(job, submitted *sheaf.Job) bool {
	if job.Split == nil || job.Split.Rows == nil {
		return true
	}
	table, err := rows.Encode(job.Split.Rows)
	return err == nil && table.Digest == submitted.Split.Rows.Digest
}

func (s *session) awaitRun(ctx context.Context, id sheaf.RunID) error {
	s.UI.Notef("waiting for %s, an unfinished run of the same job; what it leaves undone runs afterwards\nto stop it: agent job stop %s",
		id, s.Conn.RunArgs(id))
	began := time.Now()
	_, err := progress.Watch(ctx, s.UI, s.conn.Client(), string(id))
	s.waited += time.Since(began)
	switch {
	case err == nil, sheaf.ClassOf(err) == sheaf.NotFound: // it was deleted meanwhile
		return nil
	case TimedOut(ctx):
		return exit.Errorf(exit.TimedOut, "%s has not ended within %s, and nothing was submitted", id, s.Timeout)
	case ctx.Err() != nil:
		return exit.Errorf(exit.Interrupted, "%s continues, and nothing was submitted", id)
	}
	return err
}
