package leader

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestLostInputDelaysNoOtherDay: a job runs one day at a time, so a run that waited for a lost node held up all others until it failed.
func TestLostInputDelaysNoOtherDay(t *testing.T) {
	jobs := func(*rand.Rand) []chainJob {
		return []chainJob{{dated: true}, {follows: "a", dayFrom: "a"}}
	}
	for name, tt := range map[string]struct {
		nextDay, lookups string
		wantDays         []string
	}{
		"another day":     {"03", "", []string{"01", "02", "03"}},
		"the same day":    {"02", "", []string{"01", "02"}},
		"a running total": {"03", "b", []string{"01", "02"}}, // both days would add to the first
	} {
		t.Run(name, func(t *testing.T) {
			playChain(t, 0, jobs, func(w *chainSim) {
				checkDays := func(when string, want []string) {
					var got []string
					for _, r := range w.runsOf("b") {
						got = append(got, r.day[len(scenarioMonth):])
					}
					if !slices.Equal(got, want) {
						w.t.Errorf("%s: got runs for the days %q, want %q", when, got, want)
					}
				}
				deliver := func(day, node string) {
					all := w.nodes
					w.nodes = []string{node}
					w.change("a")
					w.requestWith("a", sheaf.Params{"day": scenarioMonth + day}, true)
					w.pass(20 * time.Second)
					w.nodes = all
				}
				w.pass(time.Minute)
				deliver("01", w.nodes[1])
				b := w.job("b")
				b.lookups, b.seconds = tt.lookups, 600
				w.submit(b)
				deliver("02", w.nodes[0])
				deliver(tt.nextDay, w.nodes[1])
				checkDays("while the input is there", []string{"01", "02"})
				w.loseNode()
				w.pass(5 * time.Second)
				checkDays("after its node is lost", tt.wantDays)
			})
		})
	}
}
