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
		dependency := s.Peek(sheaf.RunID(name))
		if dependency == nil || dependency.Job.Namespace != r.Job.Namespace {
			dependency = s.LatestWholeRun(s.Level(), r.Job.Namespace, name)
		}
		if dependency == nil {
			return sheaf.Invalid.Errorf("there is no run or job %q in namespace %q to come after", name, r.Job.Namespace).
				WithField(fmt.Sprintf("after[%d]", i)).WithHint("submit that job first")
		}
		if slices.Contains(r.After, dependency.ID) {
			continue
		}
		r.After = append(r.After, dependency.ID)
		if dependency.Status != sheaf.RunSucceeded {
			r.WaitsFor = append(r.WaitsFor, dependency.ID)
		}
	}
	return nil
}

// failedDependency returns why a run in waits can no longer succeed, or "" if all of them can.
func (s *step) failedDependency(waits []sheaf.RunID) string {
	for _, id := range waits {
		switch dependency := s.Peek(id); {
		case dependency == nil:
			return fmt.Sprintf("run %s, which it comes after, was deleted", id)
		case dependency.Status.Terminal() && dependency.Status != sheaf.RunSucceeded:
			return dependencyError(dependency)
		}
	}
	return ""
}

func dependencyError(dependency *state.Run) string {
	reason := fmt.Sprintf("run %s, which it comes after, was %s", dependency.ID, dependency.Status)
	if dependency.Status == sheaf.RunFailed {
		reason = fmt.Sprintf("run %s, which it comes after, failed", dependency.ID)
	}
	if dependency.Error != "" {
		reason += ": " + dependency.Error
	}
	return truncate(reason, maxMessage)
}

// releaseDependents updates the runs that wait for a run that has ended: they stop waiting for it, or fail with it.
func (s *step) releaseDependents(ended *state.RunTxn) {
	for _, id := range s.WaitingRuns() {
		if !slices.Contains(s.Peek(id).WaitsFor, ended.ID) {
			continue
		}
		r := s.Run(id)
		if r.Status.Terminal() || !slices.Contains(r.WaitsFor, ended.ID) {
			continue
		}
		s.reply.Freed = append(s.reply.Freed, id)
		if ended.Status != sheaf.RunSucceeded {
			s.stop(r, state.StopAfterRun, dependencyError(ended.Run))
			continue
		}
		r.Change().WaitsFor = slices.DeleteFunc(slices.Clone(r.WaitsFor), func(x sheaf.RunID) bool { return x == ended.ID })
	}
}

// restoreDependencies lets a retried run wait again for the runs it comes after, if it failed because of one of them.
func (s *step) restoreDependencies(r *state.RunTxn) error {
	if !r.Status.Terminal() || len(r.WaitsFor) == 0 {
		return nil
	}
	if reason := s.failedDependency(r.WaitsFor); reason != "" {
		reason, _, _ = strings.Cut(reason, ": ") // without that run's error: it quotes stderr, which the caller may not read
		return sheaf.Conflict.New(reason).WithHint("retry that run first, or submit this job again")
	}
	r.Change().WaitsFor = slices.DeleteFunc(slices.Clone(r.WaitsFor), func(id sheaf.RunID) bool {
		return s.Peek(id).Status == sheaf.RunSucceeded
	})
	return nil
}
