package agent

import (
	"testing"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// A run that waited for its split had no ready partition, so the alert for stuck work could not fire.
func TestWholeRunExecutionsCountAsWaiting(t *testing.T) {
	job := &sheaf.Job{}
	for name, c := range map[string]struct {
		run  state.Run
		want int
	}{
		"split waits":  {state.Run{Job: job, Status: sheaf.RunPending}, 1},
		"split runs":   {state.Run{Job: job, Status: sheaf.RunSplitting, Split: state.Exec{Active: true}}, 0},
		"reduce waits": {state.Run{Job: job, Status: sheaf.RunReducing}, 1},
		"merge waits":  {state.Run{Job: job, Status: sheaf.RunMerging}, 1},
		"merge runs":   {state.Run{Job: job, Status: sheaf.RunMerging, Merge: state.Exec{Active: true}}, 0},
	} {
		if got := readyExecutions(&c.run); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
