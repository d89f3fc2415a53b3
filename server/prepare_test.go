package server_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func (f *fakeClient) reportPrepared(p *wire.PrepareResult) {
	f.out <- &wire.FromClient{Body: &wire.FromClient_Prepared{Prepared: p}}
}

// TestPrepareWarningAndDelay: a driver's warning stays with the run, and the next attempt waits as long as the driver requests. Neither
// gets into a log that earlier servers read.
func TestPrepareWarningAndDelay(t *testing.T) {
	for _, limit := range []int{level.Starts, level.Recovery} {
		h := startHost(t, "", "", func(c *server.Config) { c.MaxLevel = &limit })
		f := newFakeClient(t, h, "a", never).connect(nil)
		h.submit(t, "first", job(count(1)))
		h.awaitRun(t, "first", "the level is raised", func(*state.Run) bool { return int(h.Snapshot().Level()) == limit })
		h.submit(t, "r", job(count(1)))
		f.await("the run with the level", func() bool { return int(f.specs["r"].GetLevel()) == limit })
		f.reportPrepared(&wire.PrepareResult{Run: "r", Digest: "sha256:1"})
		f.reportPrepared(&wire.PrepareResult{Run: "r", Digest: "sha256:1", Warning: "it may be out of date"})
		f.reportPrepared(&wire.PrepareResult{Run: "r", Error: "it limits requests", RetryAfterMs: uint32(time.Hour.Milliseconds())})
		r := h.awaitRun(t, "r", "the failure is recorded", func(r *state.Run) bool { return len(r.Prepare) > 0 })
		want := limit == level.Recovery
		if got := slices.Contains(r.Warnings(), "it may be out of date"); got != want {
			t.Errorf("level %d: got a warning = %v, want %v", limit, got, want)
		}
		if got := r.Prepare[0].NotBeforeMs-r.SubmittedMs >= time.Hour.Milliseconds(); got != want {
			t.Errorf("level %d: got a delay of an hour = %v, want %v", limit, got, want)
		}
	}
}

// TestOneImageForARun: two nodes resolved a tag differently at the same time, and the run mixed the results of both images.
func TestOneImageForARun(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", never).connect(nil)
	other := newFakeClient(t, h, "b", never).connect(nil)
	h.submit(t, "r", job(func(j *sheaf.Job) {
		count(1000)(j) // work for both nodes: only a node that has some may pin the run
		j.Retry = sheaf.Retry{Attempts: 3, Delay: sheaf.Duration(time.Millisecond), Backoff: sheaf.BackoffConstant,
			MaxDelay: sheaf.Duration(time.Second)}
	}))
	var started []execution
	f.await("work", func() bool {
		started = slices.Collect(maps.Keys(f.assigned))
		return len(started) > 0
	})
	other.await("work", func() bool { return len(other.assigned) > 0 })
	other.reportPrepared(&wire.PrepareResult{Run: "r", Digest: "sha256:new"})
	h.awaitRun(t, "r", "it is pinned", func(r *state.Run) bool { return r.Image != "" })
	f.reportPrepared(&wire.PrepareResult{Run: "r", Digest: "sha256:old"})
	f.await("the end of the executions with the other image", func() bool {
		return !slices.ContainsFunc(started, func(e execution) bool {
			e.generation = 0 // kills have no generation
			return !f.kills[e]
		})
	})
}
