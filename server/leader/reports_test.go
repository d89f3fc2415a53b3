package leader

import (
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// TestReportsAfterRunEnded guards against records of finished runs that stay in memory. The leader learns the verdicts on a run's last
// results only after the run has ended.
func TestReportsAfterRunEnded(t *testing.T) {
	term := newMemoryTerm()
	mustPropose(t, term, registerJob("live"))
	mustPropose(t, term, registerJob("cancelled"))
	mustPropose(t, term, &fsm.CancelRun{Run: "cancelled"})
	tracked := func(run sheaf.RunID) bool {
		nodes := []scheduler.Node{{Node: &sheaf.Node{ID: "n"}}}
		term.Tracker.Annotate(nodes, run, nil)
		return term.Tracker.HasRunning(run) || nodes[0].Failed > 0 || nodes[0].Slots > 0
	}
	for name, report := range map[string]func(run string){
		"start": func(run string) {
			term.Started("n", &wire.Executions{Run: run, First: []uint32{3}, Count: []uint32{1}, Attempt: []uint32{1}})
		},
		"result": func(run string) {
			term.Ended(&wire.Results{Run: run, Node: "n", Partition: []uint32{3}, Attempt: []uint32{1},
				Failure: []byte{byte(sheaf.FailExit)}},
				&wire.Answers{Verdict: []byte{byte(wire.Verdict_VERDICT_RECORDED)}})
		},
		"heartbeat": func(run string) {
			term.Heartbeat("n", &wire.Pulse{Runs: []*wire.RunRate{{Run: run, Slots: 2, Rate: 10}}})
		},
	} {
		for run, want := range map[sheaf.RunID]bool{"cancelled": false, "deleted": false, "live": true} {
			report(string(run))
			if got := tracked(run); got != want {
				t.Errorf("%s of a %s run: got tracked %v, want %v", name, run, got, want)
			}
		}
		term.forgetReports("live")
	}
}
