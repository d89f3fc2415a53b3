package runner

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// The cluster of one command has no second copy of an output that it has kept from an earlier command. So if that turns out to be
// corrupt, the command submits its jobs once more, and they reuse all but the lost outputs.

// lossPolls is how often a command that has failed to write -o looks for a loss. A node reports damage in the background.
const (
	lossPolls        = 5
	lossPollInterval = 100 * time.Millisecond
)

// errLostOutputs asks for another submission.
var errLostOutputs = errors.New("outputs are lost")

// dropEditedOutputs keeps the jobs from reusing a large output that the user has edited in -o, which has no other copy.
func (s *session) dropEditedOutputs(ctx context.Context) error {
	if !s.hasLocalOutputs() || !s.keepsRuns() {
		return nil
	}
	edited, err := s.conn.Agent().Outputs.DropEdited(ctx)
	switch len(edited) {
	case 0:
	case 1:
		s.UI.Notef("%s was edited or made unreadable, and the state has no other copy: its partition runs again", phrase.Escape(edited[0]))
	default:
		s.UI.Notef("%s and %s were edited or made unreadable, and the state has no other copy: their partitions run again",
			phrase.Escape(edited[0]), phrase.Count(len(edited)-1, "other output"))
	}
	return err
}

// mayRemake reports whether another submission would repeat only what is lost, and what has failed because of that.
func (s *session) mayRemake(runs []sheaf.RunSummary) bool {
	for i, job := range s.pipeline.Jobs {
		lacksInput := slices.ContainsFunc(runs[i].Remedies, func(r sheaf.Remedy) bool { return r.Kind == sheaf.RemedyRetryLost })
		repeatsAll := !job.Reuse || s.Rerun || s.pipeline.Renewed[job.Name] != ""
		if c := runs[i].Partitions; c.Succeeded > 0 && repeatsAll || c.Failed > 0 && !lacksInput {
			return false
		}
	}
	return true
}

// checkLosses returns errLostOutputs if outputs are lost, and can be made again. writeErr is the outcome of writing -o.
func (s *session) checkLosses(ctx context.Context, runs []sheaf.RunSummary, writeErr error) error {
	hasFailed := slices.ContainsFunc(runs, func(run sheaf.RunSummary) bool { return run.Status == sheaf.RunFailed })
	if writeErr == nil && !hasFailed || !s.keepsRuns() || s.hasRemade {
		return nil
	}
	for poll := range lossPolls {
		if poll > 0 && (writeErr == nil || wait.Sleep(ctx, lossPollInterval) != nil) {
			break
		}
		now, _ := s.pipeline.Summaries(ctx) // the outcome of the runs is reported instead
		if slices.ContainsFunc(now, func(run sheaf.RunSummary) bool { return run.Unreached > 0 }) && s.mayRemake(now) {
			return errLostOutputs
		}
	}
	return nil
}

// remake submits the jobs again, and follows their runs.
func (s *session) remake(ctx context.Context) error {
	s.hasRemade = true
	s.UI.Notef("stored outputs are corrupt or missing: their partitions run again")
	s.pipeline.Missed.ForgetRuns()
	if err := s.submit(ctx); err != nil {
		return err
	}
	return s.follow(ctx)
}
