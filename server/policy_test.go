package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func TestRunTimesOut(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", func(execution) sheaf.Outcome { return 0 }).connect(nil)
	begun := 0
	for timeout := 50 * time.Millisecond; begun < 3; timeout *= 2 { // a busy machine may be too slow
		id := sheaf.RunID(fmt.Sprint("r", timeout.Milliseconds()))
		h.submit(t, id, job(count(3), func(j *sheaf.Job) { j.Timeout = sheaf.Duration(timeout) }))
		r := h.awaitStatus(t, id, sheaf.RunFailed)
		if !strings.Contains(r.Error, "timeout") {
			t.Errorf("got error %q, want a timeout", r.Error)
		}
		f.await("the kills", func() bool {
			begun = 0
			killed := 0
			for w := range f.assigned {
				if w.generation = 0; w.run == id { // kills have no generation
					begun++
					if f.kills[w] {
						killed++
					}
				}
			}
			return begun < 3 || killed == 3
		})
	}
}

func TestRetryWaitsForItsDelay(t *testing.T) {
	h := startHost(t, "", "")
	newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if w.attempt < 3 {
			return sheaf.OutcomeFailed
		}
		return sheaf.OutcomeSucceeded
	}).connect(nil)
	h.submit(t, "r", job(func(j *sheaf.Job) {
		j.Retry = sheaf.Retry{Attempts: 3, Delay: sheaf.Duration(30 * time.Millisecond), Backoff: sheaf.BackoffConstant,
			MaxDelay: sheaf.Duration(time.Second)}
	}))
	if r := h.awaitStatus(t, "r", sheaf.RunSucceeded); r.EndedMs-r.SubmittedMs < 60 {
		t.Errorf("three attempts with a delay of 30 ms: got %d ms of cluster time, want at least 60", r.EndedMs-r.SubmittedMs)
	}
}

func TestPrepareFails(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", func(execution) sheaf.Outcome { return 0 })
	f.connect(nil)
	h.submit(t, "r", job(count(4)))
	f.await("work", func() bool { return len(f.assigned) == 4 })
	f.out <- &wire.FromClient{Body: &wire.FromClient_Prepared{Prepared: &wire.PrepareResult{Run: "r", Error: "no such image",
		Invalid: true}}}
	r := h.awaitStatus(t, "r", sheaf.RunFailed)
	if !strings.Contains(r.Error, "no such image") {
		t.Errorf("got error %q, want the driver's", r.Error)
	}
	for p := range 4 {
		if row := r.Row(p); row.Failures != 0 {
			t.Errorf("partition %d: got %+v, want no failures", p, row)
		}
	}
}

func TestIneligibleNodeGetsNothingNew(t *testing.T) {
	h := startHost(t, "", "")
	a := newFakeClient(t, h, "a", succeed).connect(nil)
	if _, err := h.SetEligible(t.Context(), "a", false); err != nil {
		t.Fatal(err)
	}
	h.submit(t, "r", job(count(5)))
	b := newFakeClient(t, h, "b", succeed).connect(nil)
	h.awaitStatus(t, "r", sheaf.RunSucceeded)
	if len(a.assigned) != 0 || len(b.assigned) != 5 {
		t.Errorf("got %d executions on a and %d on b, want 0 and 5", len(a.assigned), len(b.assigned))
	}
}

// A small run after a large one does not have to wait for it.
func TestSmallRunStartsBehindALargeOne(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if w.run == "large" {
			return 0
		}
		return sheaf.OutcomeSucceeded
	}).connect(nil)
	h.submit(t, "large", job(count(1_000_000)))
	f.await("work of the large run", func() bool { return len(f.assigned) >= 10 })
	h.submit(t, "small", job(count(10)))
	h.awaitStatus(t, "small", sheaf.RunSucceeded)
}

func TestOldRunsAreDeleted(t *testing.T) {
	h := startHost(t, "", "", func(c *server.Config) {
		c.Retention = server.Retention{Runs: 100, MinAge: time.Millisecond}
	})
	f := newFakeClient(t, h, "a", succeed).connect(nil)
	var ids []sheaf.RunID
	for i := range 103 {
		id := sheaf.RunID("r" + string(rune('a'+i/26)) + string(rune('a'+i%26)))
		ids = append(ids, id)
		h.submit(t, id, job())
		h.awaitStatus(t, id, sheaf.RunSucceeded)
	}
	f.await("the oldest's deletion", func() bool { return f.ended[ids[0]] && f.ended[ids[1]] && f.ended[ids[2]] })
	retained := 0
	for range h.Snapshot().Runs() {
		retained++
	}
	if retained != 100 || h.Snapshot().Run(ids[0]) != nil || h.Snapshot().Tombstone(ids[0]) == nil {
		t.Errorf("got %d runs and oldest %v, want 100 and a tombstone", retained, h.Snapshot().Run(ids[0]))
	}
	if _, err := h.Submit(t.Context(), ids[0], job()); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("the ID of a deleted run was given again: got %v, want Conflict", err)
	}
}

// TestOldRunsAreDeletedInTime: a run that is one too many goes when it is old enough, although nothing else happens by then.
func TestOldRunsAreDeletedInTime(t *testing.T) {
	h := startHost(t, "", "", func(c *server.Config) {
		c.Retention = server.Retention{Runs: 1, MinAge: 2 * time.Second}
	})
	f := newFakeClient(t, h, "a", succeed).connect(nil)
	for _, id := range []sheaf.RunID{"first", "second"} {
		h.submit(t, id, job())
		h.awaitStatus(t, id, sheaf.RunSucceeded)
	}
	f.await("the deletion", func() bool { return f.ended["first"] })
}

// A run whose executions are lost repeatedly fails because of its losses, not because of its failed attempts.
func TestLostFiveTimes(t *testing.T) {
	h := startHost(t, "", "")
	newFakeClient(t, h, "a", func(execution) sheaf.Outcome { return sheaf.OutcomeLost }).connect(nil)
	h.submit(t, "r", job())
	r := h.awaitRun(t, "r", "the end", func(r *state.Run) bool { return r.Status.Terminal() })
	if row := r.Row(0); r.Status != sheaf.RunFailed || row.Losses != 5 || row.Failures != 0 || row.Failure != sheaf.FailLosses {
		t.Errorf("got run %s and partition %+v, want it failed by five losses", r.Status, row)
	}
}
