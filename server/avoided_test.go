package server_test

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestProgressNamesAvoidedNodes: work was queued beside an idle node, and the status gave no reason.
func TestProgressNamesAvoidedNodes(t *testing.T) {
	h := startHost(t, "", "")
	firstRun := func(outcome sheaf.Outcome) func(execution) sheaf.Outcome {
		return func(w execution) sheaf.Outcome {
			if w.run == "first" {
				return outcome
			}
			return never(w)
		}
	}
	newFakeClient(t, h, "good", firstRun(sheaf.OutcomeSucceeded)).connect(nil)
	newFakeClient(t, h, "bad", firstRun(sheaf.OutcomeFailed)).connect(nil)
	h.submit(t, "first", job(count(200), func(j *sheaf.Job) { j.Retry.Attempts = 100 }))
	h.awaitStatus(t, "first", sheaf.RunSucceeded)
	h.submit(t, "r", job(count(1000)))
	await(t, "the progress names the node", func() bool {
		return strings.Contains(strings.Join(h.Progress("r").Waiting, "\n"), "node bad: other nodes are preferred: of about")
	})
}
