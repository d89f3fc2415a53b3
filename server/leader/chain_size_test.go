package leader

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing"
	"github.com/sheaf-run/agent/sheaf"
)

func feedAndFollower(*rand.Rand) []chainJob {
	return []chainJob{{dated: true}, {follows: "a", dayFrom: "a", badDay: nthDay(3)["day"]}}
}

func nthDay(n int) sheaf.Params {
	return sheaf.Params{"day": time.Date(1970, 1, 1+n, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)}
}

func TestPrunerKeepsNewestAndFailedDays(t *testing.T) {
	playChain(t, 0, feedAndFollower, func(w *chainSim) {
		ctx, cancel := context.WithCancel(w.t.Context())
		defer cancel()
		pruner := &standing.Pruner{Loop: control.NewLoop(w.term.Env)}
		go func() { _ = pruner.Run(ctx) }() // ends only with ctx
		const days = 410
		for n := range days {
			w.requestWith("a", nthDay(n), true)
			w.pass(3 * time.Second)
		}
		w.pass(3 * time.Hour)
		for _, name := range []string{"a", "b"} {
			all := w.standing(name).Slices.All
			if len(all) != 401 || all[0].Date != nthDay(3)["day"] || all[1].Date != nthDay(10)["day"] {
				w.t.Errorf("job %s: got %d slices (%s, %s, …), want the failed and 400 more", name, len(all), all[0].Date, all[1].Date)
			}
			if got := len(w.runsOf(name)); got != days {
				w.t.Errorf("job %s: got %d runs, want %d", name, got, days)
			}
		}
		w.steps = nil
	})
}

func TestFullTableRejectsNewDays(t *testing.T) {
	playChain(t, 0, func(*rand.Rand) []chainJob { return []chainJob{{dated: true}} }, func(w *chainSim) {
		for n := range sheaf.MaxSlices {
			w.apply(&fsm.SkipSlice{Namespace: "default", Name: "a", Slice: fsm.NewSliceRecord(nthDay(n), nil)})
		}
		w.steps = nil
		x := w.standing("a")
		job, slice, _ := w.term.Triggers.Prepare(x, standing.Start{Params: nthDay(sheaf.MaxSlices), Time: time.Now(), ByRequest: true})
		start := &fsm.StartStanding{Namespace: "default", Name: "a", Version: x.Version, Run: string(sheaf.NewRunID("a")), Slice: slice}
		start.JobJson, _ = json.Marshal(job)
		if _, err := w.term.Propose(w.t.Context(), start); sheaf.ClassOf(err) != sheaf.TooLarge {
			w.t.Errorf("got %v, want an error about the limit", err)
		}
		w.requestWith("a", nthDay(0), true)
		if runs := w.runsOf("a"); len(runs) != 1 || runs[0].day != nthDay(0)["day"] {
			w.t.Errorf("got %d runs, want one, of the day that the table has", len(runs))
		}
	})
}
