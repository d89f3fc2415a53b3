package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// answerAsModule reports the preparation of a module before an assignment is handled, and returns whether that has succeeded.
func (f *fakeClient) answerAsModule(e *wire.Executions, out chan<- *wire.FromClient) bool {
	if e.Kind == wire.Kind_KIND_MERGE {
		return true
	}
	if f.isPulling {
		return false
	}
	p := &wire.PrepareResult{Run: e.Run, Kind: e.Kind, Digest: "sha256:1"}
	if f.rejects(e.Kind) {
		p.Digest, p.Error, p.Invalid = "", "no such module", true
		f.update(func() { f.hasRejected = true })
	}
	out <- &wire.FromClient{Body: &wire.FromClient_Prepared{Prepared: p}}
	return !p.Invalid
}

func TestRejectedModule(t *testing.T) {
	const nodes = 12
	all := func(int, wire.Kind) bool { return true }
	for name, c := range map[string]struct {
		change        func(*sheaf.Job)
		rejects       func(node int, kind wire.Kind) bool
		want          sheaf.RunStatus
		maxRejections int
	}{
		"misspelt":            {count(1), all, sheaf.RunFailed, 3},
		"misspelt, many":      {count(1000), all, sheaf.RunFailed, nodes},
		"a single attempt":    {func(j *sheaf.Job) { j.Retry.Attempts = 1 }, all, sheaf.RunFailed, 3},
		"one without a login": {count(1000), func(node int, _ wire.Kind) bool { return node == 0 }, sheaf.RunSucceeded, 1},
		"one with a login":    {count(1000), func(node int, _ wire.Kind) bool { return node > 0 }, sheaf.RunSucceeded, nodes - 1},
		"a constraint": {func(j *sheaf.Job) {
			j.Constraints = []sheaf.Constraint{{Attribute: "${node.name}", Operator: "=", Value: "n1"}}
		}, func(node int, _ wire.Kind) bool { return node == 1 }, sheaf.RunFailed, 1},
		"a reduce": {func(j *sheaf.Job) {
			j.Outputs = []sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion}}
			j.Reduce = &sheaf.Reduce{Name: "sum", Task: j.Task}
		}, func(_ int, kind wire.Kind) bool { return kind == wire.Kind_KIND_REDUCE }, sheaf.RunFailed, 3},
	} {
		t.Run(name, func(t *testing.T) {
			h := startHost(t, "", "")
			var clients []*fakeClient
			for i := range nodes {
				f := newFakeClient(t, h, fmt.Sprint("n", i), succeed)
				f.rejects = func(kind wire.Kind) bool { return c.rejects(i, kind) }
				f.runPhase = func(f *fakeClient, w execution) { // a merge
					if _, err := f.servers.SealResult(t.Context(), &wire.SealResultRequest{Run: "r", Generation: w.generation,
						MergeAttempt: w.attempt, Digest: make([]byte, 32), Node: f.id, Session: f.session}); err != nil {
						t.Error(err)
					}
				}
				clients = append(clients, f.connect(nil))
				f.await("a lease", func() bool { return f.hasLease })
			}
			h.submit(t, "r", job(func(j *sheaf.Job) {
				j.Task.Driver, j.Task.Config = "wasm", map[string]any{"module": "file:///m.wasm"}
				j.Retry.Delay, j.Retry.MaxDelay = sheaf.Duration(time.Minute), sheaf.Duration(time.Minute)
			}, c.change))
			r := h.awaitStatus(t, "r", c.want)
			rejections := 0
			for _, f := range clients {
				f.phases.Wait()
				f.update(func() {
					if f.hasRejected {
						rejections++
					}
				})
			}
			if rejections > c.maxRejections || c.want == sheaf.RunFailed && !strings.Contains(r.Error, "no such module") {
				t.Errorf("got %d rejections and the error %q, want at most %d, and their reason", rejections, r.Error, c.maxRejections)
			}
		})
	}
}

// TestLastCandidateLeaves: the run waited for ever, because only a report led to a verdict.
func TestLastCandidateLeaves(t *testing.T) {
	h := startHost(t, "", "")
	quick, slow := newFakeClient(t, h, "quick", never), newFakeClient(t, h, "slow", never)
	quick.rejects = func(wire.Kind) bool { return true }
	slow.rejects, slow.isPulling = quick.rejects, true
	for _, f := range []*fakeClient{quick, slow} {
		f.connect(nil).await("a lease", func() bool { return f.hasLease })
	}
	h.submit(t, "r", job(count(1000), func(j *sheaf.Job) { j.Task.Driver, j.Retry.Attempts = "wasm", 1 }))
	h.awaitRun(t, "r", "one node has given up", func(r *state.Run) bool { return len(r.Prepare) == 1 })
	if _, err := h.Drain(t.Context(), "slow", time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if r := h.awaitStatus(t, "r", sheaf.RunFailed); !strings.Contains(r.Error, "no such module") {
		t.Errorf("got %q, want the reason of the rejection", r.Error)
	}
}
