package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// resolveAfter resolves the names in the job's after to runs: the run with that ID, or else the latest run of the job
// with that name. Runs that succeeded need no wait. All of these runs exist already, so runs never wait for each
// other in a cycle.
func (s *step) resolveAfter(r *state.Run) error {
	for i, name := range r.Job.After {
		before := s.Peek(sheaf.RunID(name))
		if before == nil || before.Job.Namespace != r.Job.Namespace {
			before = s.LatestRun(r.Job.Namespace, name)
		}
		if before == nil {
			return sheaf.Invalid.Errorf("there is no run or job %q in namespace %q to come after", name, r.Job.Namespace).
				WithField(fmt.Sprintf("after[%d]", i)).WithHint("submit that job first")
		}
		if slices.Contains(r.After, before.ID) {
			continue
		}
		r.After = append(r.After, before.ID)
		if before.Status != sheaf.RunSucceeded {
			r.Waits = append(r.Waits, before.ID)
		}
	}
	return nil
}

// failedDependency returns why a run in waits can no longer succeed, or "" if all of them can.
func (s *step) failedDependency(waits []sheaf.RunID) string {
	for _, id := range waits {
		switch before := s.Peek(id); {
		case before == nil:
			return fmt.Sprintf("run %s, which it comes after, was deleted", id)
		case before.Status.Terminal() && before.Status != sheaf.RunSucceeded:
			return dependencyError(before)
		}
	}
	return ""
}

func dependencyError(before *state.Run) string {
	why := fmt.Sprintf("run %s, which it comes after, was %s", before.ID, before.Status)
	if before.Status == sheaf.RunFailed {
		why = fmt.Sprintf("run %s, which it comes after, failed", before.ID)
	}
	if before.Error != "" {
		why += ": " + before.Error
	}
	return truncate(why, maxMessage)
}

// releaseDependents tells the runs that wait for a run about its end: they stop waiting for it, or fail with it.
func (s *step) releaseDependents(ended *state.RunTxn) {
	for _, id := range s.WaitingRuns() {
		if !slices.Contains(s.Peek(id).Waits, ended.ID) {
			continue
		}
		r := s.Run(id)
		if r.Status.Terminal() || !slices.Contains(r.Waits, ended.ID) {
			continue
		}
		s.reply.Freed = append(s.reply.Freed, id)
		if ended.Status != sheaf.RunSucceeded {
			s.stop(r, state.StopAfterRun, dependencyError(ended.Run))
			continue
		}
		r.Change().Waits = slices.DeleteFunc(slices.Clone(r.Waits), func(x sheaf.RunID) bool { return x == ended.ID })
	}
}

// restoreDependencies lets a retried run wait again for the runs it comes after, if it failed because of one of them.
func (s *step) restoreDependencies(r *state.RunTxn) error {
	if !r.Status.Terminal() || len(r.Waits) == 0 {
		return nil
	}
	if why := s.failedDependency(r.Waits); why != "" {
		why, _, _ = strings.Cut(why, ": ") // without that run's error: it quotes stderr, which the caller may not read
		return sheaf.Conflict.New(why).WithHint("retry that run first, or submit this job again")
	}
	r.Change().Waits = slices.DeleteFunc(slices.Clone(r.Waits), func(id sheaf.RunID) bool {
		return s.Peek(id).Status == sheaf.RunSucceeded
	})
	return nil
}
