package server_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func (f *fakeClient) reportPrepared(p *wire.PrepareResult) {
	f.out <- &wire.FromClient{Body: &wire.FromClient_Prepared{Prepared: p}}
}

// TestPrepareWarningAndDelay: a driver's warning stays with the run, and the next attempt waits as long as the driver requests.
func TestPrepareWarningAndDelay(t *testing.T) {
	const warning = "it may be out of date"
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", never).connect(nil)
	h.submit(t, "r", job(count(1)))
	f.await("the run with the level", func() bool { return f.specs["r"].GetLevel() == level.Newest })
	f.reportPrepared(&wire.PrepareResult{Run: "r", Digest: "sha256:1"})
	f.reportPrepared(&wire.PrepareResult{Run: "r", Digest: "sha256:1", Warning: warning})
	f.reportPrepared(&wire.PrepareResult{Run: "r", Error: "it limits requests", RetryAfterMs: uint32(time.Hour.Milliseconds())})
	r := h.awaitRun(t, "r", "the failure is recorded", func(r *state.Run) bool { return len(r.Prepare) > 0 })
	if got := r.Warnings(); !slices.Contains(got, warning) {
		t.Errorf("got the warnings %q, want %q", got, warning)
	}
	if got := time.Duration(r.Prepare[0].NotBeforeMs-r.SubmittedMs) * time.Millisecond; got < time.Hour {
		t.Errorf("got a delay of %v, want an hour", got)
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
