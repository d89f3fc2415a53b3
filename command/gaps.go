package command

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// findGaps adds to a summary how much of the partitions' printed output is missing.
func findGaps(ctx context.Context, c *api.Client, s *sheaf.RunSummary) {
	got, _, err := c.Summary(ctx, string(s.ID), api.Read{Params: url.Values{"gaps": {"true"}}})
	switch {
	case sheaf.ClassOf(err) == sheaf.Invalid && err != nil: // agents of earlier versions do not have this parameter
	case err != nil:
		s.GapsUnknown = err.Error()
	default:
		s.Gaps, s.GapsUnknown, s.LeftFiles = got.Gaps, got.GapsUnknown, got.LeftFiles
	}
}

// gaps warns of missing output.
func (e *env) gaps(w io.Writer, s sheaf.RunSummary) {
	for _, g := range s.Gaps {
		of := "partition"
		if g.Partitions.Len() > 1 {
			of = "partitions"
		}
		text := fmt.Sprintf("%s bytes are missing in the %s of %s %s: the output exceeded the limit",
			humanize.Comma(g.Missing), g.Log, of, shorten(g.Partitions.String(), 60))
		if g.Log == "stdout" {
			text += "; write large data to an output instead"
		}
		fmt.Fprintln(w, "warning:", text)
	}
	if s.GapsUnknown != "" {
		fmt.Fprintln(w, "warning: cannot check whether the logs are complete:", printable(s.GapsUnknown))
	}
}
