package leader

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/server/standing"
	"github.com/sheaf-run/agent/server/standing/chain"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func (w *chainSim) chainEnv() chain.Env { return w.term.Triggers.Env(w.store.Snapshot(), "default") }

// isBlocked reports whether the log has a job, or one of its slices, as blocked.
func (w *chainSim) isBlocked(name string) bool {
	x := w.standing(name)
	return x.Unreadable || x.Slices != nil && slices.ContainsFunc(x.Slices.All, func(s *state.Slice) bool { return s.Blocked != "" })
}

// checkNamed: each slice has read the last result of each job for its day, or its status says that it is not done. One that is blocked or
// has failed was notified. Nothing waits that could run.
func (w *chainSim) checkNamed() {
	for _, j := range w.jobs[4:] {
		x := w.standing(j.name)
		if steps := w.chainEnv().Next(x, x.Job(), chain.Cursor{}).Steps; len(steps) > 0 {
			w.t.Errorf("ASLEEP: job %s could run for %v", j.name, steps[0].Slice.Values)
		}
		for _, values := range j.valuesFor(feedDays...) {
			status, _ := w.chainEnv().Slice(x, values)
			isNotified := slices.ContainsFunc(slices.Collect(w.store.Snapshot().Notifications()), func(n *state.Notification) bool {
				return n.Job == j.name && n.Event == "failed" && n.Params.String() == values.String()
			})
			if status.State.NeedsRepair() && !isNotified {
				w.t.Errorf("SILENT: job %s: got %+v, want a notification", j.name, status)
			}
			if status.State.IsOpen() || w.resultFor(j.dayFrom, values).id == "" || w.wasUpgraded && status.State == sheaf.SliceMissing {
				continue
			}
			for up := range strings.SplitSeq(j.follows, "") {
				got, want := w.resultFor(j.name, values).inputs[up], w.resultFor(up, values).content
				if w.job(up).gives(values["day"]) && got != want && (!w.wasUpgraded || !status.Outdated) {
					w.t.Errorf("DROPPED: job %s: got %+v with %q of %s, want %q", j.name, status, got, up, want)
				}
			}
		}
	}
}

// backfillAll does what `standing backfill -outdated` does, and fails unless that completes all slices.
func (w *chainSim) backfillAll(name string, list []sheaf.Params) {
	if left := w.playBackfill(name, sheaf.BackfillRequest{Slices: list, Outdated: true}); len(left) > 0 {
		w.t.Errorf("LEFT: the backfill has not completed %v", left)
	}
}

func (w *chainSim) playBackfill(name string, req sheaf.BackfillRequest) (left []string) {
	req.Since = w.store.Snapshot().Index()
	for rounds, quiet := 0, 0; rounds < 2000; rounds++ {
		plan, err := w.chainEnv().Backfill(w.standing(name), req)
		if err != nil {
			w.t.Fatal(err)
		}
		started := map[string]bool{}
		left, req.Slices = nil, nil
		quiet++
		for _, s := range plan.Slices {
			req.Slices = append(req.Slices, s.Params)
			if s.Active || len(s.Starts) > 0 {
				quiet = 0
			}
			if s.Obstacle != "" {
				left = append(left, s.Params.String()+": "+s.Obstacle)
			}
			for _, start := range s.Starts {
				if key := fmt.Sprint(start.Job, start.Params); !started[key] {
					started[key] = true
					w.note("backfill", start)
					w.startWith(start.Job, standing.Start{Slice: start.Params}, true)
				}
			}
		}
		if quiet > 3 {
			return left
		}
		w.pass(time.Second)
	}
	plan, _ := w.chainEnv().Backfill(w.standing(name), req)
	return []string{fmt.Sprintf("it never ends: %+v", plan)}
}
