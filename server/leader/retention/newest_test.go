package retention

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// TestNewestResultStays: all runs are older than the limit. The letter of a run is its job, and its digit the minutes that it took.
func TestNewestResultStays(t *testing.T) {
	for _, c := range []struct {
		name, runs, want string
		isAgeStated      bool
		change           func(*state.Run) // of the last run
	}{
		{name: "newest of each job", runs: "a1 b1 a2", want: "a2 b1"},
		{name: "before a failure", runs: "a1 a2", want: "a1", change: func(r *state.Run) { r.Status = sheaf.RunFailed }},
		{name: "more than runs", runs: "a3 b1 c2", want: "a3 c2"},
		{name: "stated age", runs: "a1", isAgeStated: true},
		{name: "published", runs: "a1 a2", change: func(r *state.Run) { r.Result.Published = true }},
		{name: "no outputs", runs: "a1", change: func(r *state.Run) { r.Job.Outputs = nil }},
		{name: "agent run", runs: "a1", change: func(r *state.Run) { r.Job.Meta = map[string]string{localexec.CommandMeta: "true"} }},
	} {
		h := newHarness(Policy{MaxRuns: 2, MaxAge: time.Hour, IsAgeStated: c.isAgeStated})
		ids := strings.Fields(c.runs)
		for i, id := range ids {
			endedMs := h.Clock.NowMs() - 2*time.Hour.Milliseconds()
			r := &state.Run{ID: sheaf.RunID(id), JobJSON: []byte("{}"), Status: sheaf.RunSucceeded, Partitions: table.New(1),
				Job:       &sheaf.Job{Name: id[:1], Namespace: "default", Outputs: []sheaf.Output{{Name: "o", Path: "/o"}}},
				StartedMs: endedMs - int64(id[1]-'0')*time.Minute.Milliseconds(), EndedMs: endedMs, Result: state.Result{Sealed: true}}
			if c.change != nil && i == len(ids)-1 {
				c.change(r)
			}
			h.index++
			txn := h.machine.Store().Begin(h.index, h.Clock.NowMs())
			txn.SetLevel(level.Newest)
			txn.InsertRun(r)
			txn.Commit()
			h.RunChanged(h.Snapshot().Run(r.ID))
			if _, err := h.reap(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		for r := range h.Snapshot().Runs() {
			got = append(got, string(r.ID))
		}
		if slices.Sort(got); strings.Join(got, " ") != c.want {
			t.Errorf("%s: got the runs %q, want %q", c.name, got, c.want)
		}
	}
}
