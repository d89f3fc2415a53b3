package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestProgressNamesAvoidedNodes: work was queued beside an idle node, and the status gave no reason.
func TestProgressNamesAvoidedNodes(t *testing.T) {
	h := startHost(t, "", "")
	earlierRuns := func(outcome sheaf.Outcome) func(execution) sheaf.Outcome {
		return func(w execution) sheaf.Outcome {
			if w.run != "r" {
				return outcome
			}
			return never(w)
		}
	}
	newFakeClient(t, h, "good", earlierRuns(sheaf.OutcomeSucceeded)).connect(nil)
	newFakeClient(t, h, "bad", earlierRuns(sheaf.OutcomeFailed)).connect(nil)
	runs := 0
	await(t, "the bad node is avoided", func() bool { // it may get too little of one run
		runs++
		id := sheaf.RunID(fmt.Sprint("earlier-", runs))
		h.submit(t, id, job(count(200), func(j *sheaf.Job) { j.Retry.Attempts = 100 }))
		h.awaitStatus(t, id, sheaf.RunSucceeded)
		return len(h.Avoided()) > 0
	})
	h.submit(t, "r", job(count(1000)))
	await(t, "the progress names the node", func() bool {
		return strings.Contains(strings.Join(h.Progress("r").Waiting, "\n"), "node bad: other nodes are preferred: of about")
	})
}
