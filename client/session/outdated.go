package session

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

// Limits of the backoff after an outdatedError. It grows fast, because the leader counts each rejected execution as a loss, and a
// partition survives only a few of those.
const (
	minOutdatedBackoff = time.Minute
	maxOutdatedBackoff = time.Hour
	outdatedDoublings  = 2
)

// outdatedError ends a session whose leader has a log below the floor. This client's reports could have fields at which its servers halt.
type outdatedError struct {
	term  uint64
	cause error
}

func (e *outdatedError) Error() string { return e.cause.Error() }

// awaitUpgrade returns when there is a leader after term, as there is after an upgrade of the servers, or after a backoff.
func (s *Session) awaitUpgrade(ctx context.Context, term uint64) {
	ctx, cancel := context.WithTimeout(ctx, wait.Backoff(minOutdatedBackoff, maxOutdatedBackoff, outdatedDoublings*s.outdated))
	defer cancel()
	s.outdated++
	s.findWitness(ctx, term, nil)
}
