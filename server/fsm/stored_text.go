package fsm

import (
	"cmp"

	"github.com/sheaf-run/agent/internal/errorline"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
)

// storedText is a message that enters the replicated state. Servers of all versions must store the same bytes, so it has both the wording
// of earlier levels and that of [level.Recovery].
type storedText struct{ legacy, current string }

var (
	textLostTooOften     = storedText{"lost too often, the last time since ", "lost too often; the last time: "}
	textClientRestarted  = storedText{"its client knew it no more", "the client restarted and lost the execution"}
	textLossPrefix       = storedText{"of ", ""}
	textRestarted        = storedText{" came back without it", " restarted and lost the execution"}
	textNotSealed        = storedText{"it ended without sealing what it made", "the client reported success without sealing a manifest"}
	textUnprepared       = storedText{"it cannot be made ready", "the task cannot be prepared"}
	textReduceUnprepared = storedText{"the reduce cannot be made ready", "the reduce cannot be prepared"}
)

// text returns the wording for the level of the log.
func (s *step) text(t storedText) string {
	if s.Level() < level.Recovery {
		return t.legacy
	}
	return t.current
}

func (s *step) lostTooOften(reason string) string { return s.text(textLostTooOften) + reason }

// lostOnClient returns a loss that a client reported. Its message may be empty.
func (s *step) lostOnClient(message string) endLoss {
	return endLoss{reason: s.text(textLossPrefix) + cmp.Or(message, s.text(textClientRestarted))}
}

// causeLine returns the line of stderr that a run's error quotes.
func (s *step) causeLine(stderr string) string {
	if s.Level() < level.Recovery {
		return state.LastLine(stderr)
	}
	return errorline.Find(stderr)
}
