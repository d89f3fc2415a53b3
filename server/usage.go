package server

import (
	"context"
	"strings"
)

// maxSubmitter is the length of the longest name of a token, in bytes.
const maxSubmitter = 256

// submitter returns the name under which the runs of a request are recorded; "" if the caller has none.
func (s *Server) submitter(ctx context.Context) string {
	name, _ := ctx.Value(requesterKey{}).(string)
	return strings.ToValidUTF8(name[:min(len(name), maxSubmitter)], "")
}
