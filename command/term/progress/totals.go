package progress

import (
	"fmt"
	"io"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// printTotals prints who submitted a run, and what all its attempts have cost.
func printTotals(w io.Writer, run sheaf.RunStub) {
	printEach(w, "submitter:", run.Submitter)
	u := run.Totals
	if u == nil || u.Attempts+u.Lost+u.Stopped == 0 {
		return
	}
	attempts := phrase.Count(u.Attempts, "attempt")
	if u.Preempted > 0 {
		attempts += " (" + phrase.Comma(u.Preempted) + " preempted)"
	}
	line := fmt.Sprintf("%s, CPU time %s, reserved %s core-hours, %s GiB-hours", attempts,
		output.Duration(time.Duration(u.CPUMs)*time.Millisecond), output.Hours(u.CoreHours()), output.Hours(u.GiBHours()))
	if u.DeviceMs > 0 {
		line += ", " + output.Hours(u.DeviceHours()) + " device-hours"
	}
	if u.StoredBytes > 0 {
		line += ", stored " + phrase.Bytes(u.StoredBytes)
	}
	if u.Stopped > 0 {
		line += "; with " + phrase.Count(u.Stopped, "stopped attempt")
	}
	if u.Lost > 0 {
		line += "; without " + phrase.Count(u.Lost, "lost attempt")
	}
	printEach(w, "total:", line)
}
