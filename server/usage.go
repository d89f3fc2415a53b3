package server

import (
	"context"
	"strings"

	"github.com/sheaf-run/agent/internal/level"
)

// maxSubmitter is the length of the longest name of a token, in bytes.
const maxSubmitter = 256

// submitter returns the name under which the runs of a request are recorded; "" if the caller has none, or the log takes none yet.
func (s *Server) submitter(ctx context.Context) string {
	if s.store.Snapshot().Level() < level.Teams {
		return ""
	}
	name, _ := ctx.Value(requesterKey{}).(string)
	return strings.ToValidUTF8(name[:min(len(name), maxSubmitter)], "")
}

// CheckUsageLevel returns an error if the log does not record usage yet.
func (s *Server) CheckUsageLevel() error {
	if s.store.Snapshot().Level() >= level.Teams {
		return nil
	}
	return s.levelError("usage records", level.Teams)
}
