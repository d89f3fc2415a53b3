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

func never(execution) sheaf.Outcome { return 0 }

func (h *host) adjust(t *testing.T, id sheaf.RunID, c server.RunChange) {
	t.Helper()
	if _, err := h.Change(t.Context(), id, c); err != nil {
		t.Fatal(err)
	}
}

// checkExplanation fails unless a run's explanation contains want.
func (h *host) checkExplanation(t *testing.T, id sheaf.RunID, want string) {
	t.Helper()
	e, err := h.Explain(id, -1)
	if err != nil || !strings.Contains(strings.Join(e.Summary, "\n"), want) {
		t.Errorf("explanation of %s: got %+v, %v; want %q in it", id, e, err, want)
	}
}

func ptr[T any](v T) *T { return &v }

// TestHoldRetractsQueuedWork: running executions continue, queued ones come back from the node, and nothing more
// is placed before the release.
func TestHoldRetractsQueuedWork(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", never)
	f.isQueued = func(w execution) bool { return w.partition >= 4 }
	f.connect(nil)
	h.submit(t, "r", job(count(1000)))
	f.await("work", func() bool { return len(f.assigned) > 10 })
	h.adjust(t, "r", server.RunChange{Paused: ptr(true)})
	r := h.awaitRun(t, "r", "queued work is retracted", func(r *state.Run) bool { return r.Counts().Assigned == 4 })
	if c := r.Counts(); c.Pending != 996 || !r.Stub().Held {
		t.Errorf("got counts %+v and held %v, want 996 pending and true", c, r.Stub().Held)
	}
	h.checkExplanation(t, "r", "it is held")
	previous := 0
	f.await("", func() bool { previous = len(f.assigned); return true })
	h.adjust(t, "r", server.RunChange{Paused: ptr(false)})
	f.await("more work", func() bool { return len(f.assigned) > previous })

	got, err := h.SubmitWith(t.Context(), "s", job(), server.SubmitOptions{Paused: true})
	if err != nil || !got.Run.Held {
		t.Errorf("got %+v, %v; want a held run", got, err)
	}
	h.checkExplanation(t, "s", "agent job release s")
	h.adjust(t, "s", server.RunChange{Paused: ptr(false)})
	f.await("the other", func() bool { return f.assigned[execution{run: "s", generation: 1, attempt: 1}] == 1 })
}

// TestChangesReachClients: the clients that work on a run learn its new priority, and its evaluations use it.
func TestChangesReachClients(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", never).connect(nil)
	h.submit(t, "r", job(count(1000)))
	f.await("work", func() bool { return len(f.assigned) > 0 && f.specs["r"].Priority == 50 })
	h.adjust(t, "r", server.RunChange{Priority: ptr(90)})
	f.await("the newer priority", func() bool { return f.specs["r"].Priority == 90 })
	if got := h.Snapshot().Run("r").Stub().Priority; got != 90 {
		t.Errorf("got priority %d, want 90", got)
	}
	for _, c := range []server.RunChange{{Priority: ptr(0)}, {Priority: ptr(101)}, {Parallelism: ptr(-1)},
		{Parallelism: ptr(sheaf.MaxPartitions + 1)}} {
		if _, err := h.Change(t.Context(), "r", c); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%+v is taken: got %v, want Invalid", c, err)
		}
	}
	if _, err := h.Change(t.Context(), "nope", server.RunChange{Priority: ptr(1)}); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Error(err)
	}
}

// TestParallelismIsNeverExceeded: on several nodes with capacity for far more executions, while partitions fail and are
// retried, and when the limit is lowered.
func TestParallelismIsNeverExceeded(t *testing.T) {
	h := startHost(t, "", "")
	peak := 0
	decide := func(w execution) sheaf.Outcome {
		r := h.Snapshot().Run(w.run)
		peak = max(peak, r.InFlight())
		if w.partition%3 == 0 && w.attempt == 1 {
			return sheaf.OutcomeFailed
		}
		return sheaf.OutcomeSucceeded
	}
	newFakeClient(t, h, "a", decide).connect(nil)
	h.submit(t, "r", job(count(60), func(j *sheaf.Job) { j.Parallelism = &sheaf.Parallelism{Constant: 3} }))
	h.awaitStatus(t, "r", sheaf.RunSucceeded)
	if peak < 1 || peak > 3 {
		t.Errorf("got %d concurrent executions, want 1 to 3", peak)
	}
	b := newFakeClient(t, h, "b", never)
	b.isQueued = func(w execution) bool { return w.partition > 0 }
	b.connect(nil)
	c := newFakeClient(t, h, "c", never)
	c.isQueued = b.isQueued
	c.connect(nil)
	if _, err := h.SetEligible(t.Context(), "a", false); err != nil {
		t.Fatal(err)
	}
	h.submit(t, "s", job(count(60), func(j *sheaf.Job) { j.Parallelism = &sheaf.Parallelism{Coefficient: 2.6} }))
	h.awaitRun(t, "s", "five in flight, 2.6 for each of two nodes", func(r *state.Run) bool { return r.Counts().Assigned == 5 })
	h.checkExplanation(t, "s", "its parallelism allows 5")
	h.adjust(t, "s", server.RunChange{Parallelism: ptr(1)})
	h.awaitRun(t, "s", "queued work is retracted", func(r *state.Run) bool { return r.Counts().Assigned == 1 })
	h.adjust(t, "s", server.RunChange{Parallelism: ptr(0)})
	h.awaitRun(t, "s", "there is no bound any more", func(r *state.Run) bool { return r.Counts().Assigned > 20 })
}

// TestOpsRunsOnceOnEveryNode: on all nodes that exist when it is submitted, and on no others.
func TestOpsRunsOnceOnEveryNode(t *testing.T) {
	h := startHost(t, "", "")
	ops := func(j *sheaf.Job) { j.Type, j.Count = sheaf.JobOps, 0 }
	if _, err := h.Submit(t.Context(), "none", job(ops)); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("without a node: got %v, want Conflict", err)
	}
	fakes := []*fakeClient{newFakeClient(t, h, "a", never).connect(nil), newFakeClient(t, h, "b", succeed).connect(nil)}
	h.submit(t, "r", job(ops))
	for _, f := range fakes {
		f.await("its one partition", func() bool { return len(f.assigned) == 1 })
	}
	late := newFakeClient(t, h, "late", succeed).connect(nil)
	h.submit(t, "after", job(count(1), func(j *sheaf.Job) {
		j.Constraints = []sheaf.Constraint{{Attribute: "${node.name}", Operator: "=", Value: "late"}}
	}))
	h.awaitStatus(t, "after", sheaf.RunSucceeded)
	late.await("", func() bool {
		for w := range late.assigned {
			if w.run == "r" {
				t.Errorf("node that joined later: got %+v, want nothing of the run", w)
			}
		}
		return true
	})
	fakes[0].await("", func() bool {
		for w := range fakes[0].assigned {
			if w.partition != 0 {
				t.Errorf("first node by ID: got %+v, want partition 0", w)
			}
		}
		return true
	})
	h.awaitRun(t, "r", "one of two has succeeded", func(r *state.Run) bool { c := r.Counts(); return c.Total == 2 && c.Succeeded == 1 })
}

// TestAfterWaitsForSuccess: a run starts after the success of the run before it, and fails if that one fails.
func TestAfterWaitsForSuccess(t *testing.T) {
	h := startHost(t, "", "")
	release := make(chan struct{})
	f := newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if w.run == "first" {
			select {
			case <-release:
			case <-time.After(waitTimeout):
			}
		}
		if w.run == "bad" {
			return sheaf.OutcomeFailed
		}
		return sheaf.OutcomeSucceeded
	})
	f.connect(nil)
	after := func(names ...string) func(*sheaf.Job) { return func(j *sheaf.Job) { j.After = names } }
	h.submit(t, "first", job(func(j *sheaf.Job) { j.Name = "one" }))
	h.submit(t, "second", job(after("one")))
	h.checkExplanation(t, "second", "first (")
	if c := h.Snapshot().Run("second").Counts(); c.Pending != 1 {
		t.Errorf("got counts %+v, want one pending", c)
	}
	close(release)
	h.awaitStatus(t, "first", sheaf.RunSucceeded)
	h.awaitStatus(t, "second", sheaf.RunSucceeded)
	h.submit(t, "bad", job())
	h.submit(t, "third", job(after("bad")))
	if r := h.awaitStatus(t, "third", sheaf.RunFailed); !strings.Contains(r.Error, "run bad, which it comes after, failed") ||
		!strings.Contains(r.Error, "it broke") {
		t.Errorf("got error %q, want the failure of run bad", r.Error)
	}
	if _, err := h.Submit(t.Context(), "fourth", job(after("nobody"))); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("after a missing run: got %v, want Invalid", err)
	}
}

// TestSmallBehindLarge: a run of ten partitions after a run of a million is placed in full, although the nodes already
// have their maximum share of the million. The tests of client/execution cover the order in which a node starts them.
func TestSmallBehindLarge(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", never).connect(nil)
	h.submit(t, "million", job(count(1_000_000)))
	f.await("its share", func() bool { return len(f.assigned) >= 20 })
	h.submit(t, "ten", job(count(10)))
	f.await("the ten", func() bool {
		n := 0
		for w := range f.assigned {
			if w.run == "ten" {
				n++
			}
		}
		return n == 10
	})
}

// TestPendingRunsAreExplained: the explanation has the number of nodes for each reason.
func TestPendingRunsAreExplained(t *testing.T) {
	h := startHost(t, "", "")
	h.submit(t, "r", job())
	h.checkExplanation(t, "r", "there is no node yet")
	for i := range 3 {
		newFakeClient(t, h, fmt.Sprint("n", i), succeed).connect(nil)
	}
	for id, c := range map[sheaf.RunID]struct {
		job  func(*sheaf.Job)
		want string
	}{
		"driver":     {func(j *sheaf.Job) { j.Task.Driver = "x" }, `no node can take it: 3 nodes: has no driver "x"`},
		"datacenter": {func(j *sheaf.Job) { j.Datacenters = []string{"eu-*"} }, `3 nodes: is in datacenter "dc1"`},
		"constraint": {func(j *sheaf.Job) {
			j.Constraints = []sheaf.Constraint{{Attribute: "${node.attr.cpu.arch}", Operator: "=", Value: "arm64"}}
		}, `3 nodes: has no node.attr.cpu.arch, and the job asks for = "arm64"`},
		"size": {func(j *sheaf.Job) {
			j.Task.Resources.Memory = 5 << 30
		}, "3 nodes: one execution needs 5GiB of memory, the node has 1GiB"},
		"input": {func(j *sheaf.Job) {
			j.Inputs = []sheaf.Input{{Name: "in", Source: "s3://b/x", Mount: "/in"}}
		}, "3 nodes: cannot read s3://"},
	} {
		h.submit(t, id, job(c.job))
		h.checkExplanation(t, id, c.want)
	}
	h.submit(t, "slow", job(func(j *sheaf.Job) {
		j.Retry.Delay, j.Retry.MaxDelay = sheaf.Duration(time.Hour), sheaf.Duration(time.Hour)
	}))
	h.awaitStatus(t, "slow", sheaf.RunSucceeded)
	f := newFakeClient(t, h, "z", func(execution) sheaf.Outcome { return sheaf.OutcomeFailed })
	f.connect(nil)
	h.submit(t, "later", job(func(j *sheaf.Job) {
		j.Retry.Delay, j.Retry.MaxDelay = sheaf.Duration(time.Hour), sheaf.Duration(time.Hour)
		j.Constraints = []sheaf.Constraint{{Attribute: "${node.id}", Operator: "=", Value: "z"}}
	}))
	h.awaitRun(t, "later", "a failure", func(r *state.Run) bool { return r.Row(0).Failures == 1 })
	h.checkExplanation(t, "later", "before it is tried again")
	found := false
	for deadline := time.Now().Add(waitTimeout); !found && time.Now().Before(deadline); {
		for _, e := range h.Evaluations() {
			found = found || e.Run == "later" && e.Status == sheaf.EvaluationWaiting && e.Due != nil
		}
	}
	if !found {
		t.Errorf("got evaluations %+v, want one that waits", h.Evaluations())
	}
}

// TestQueuedRunIsNotStuck: a run that waits for its turn on a node starts without anybody's help.
func TestQueuedRunIsNotStuck(t *testing.T) {
	t.Parallel()
	h := startHost(t, "", "")
	newFakeClient(t, h, "a", never).connect(nil)
	h.submit(t, "queued", job())
	h.submit(t, "unplaceable", job(func(j *sheaf.Job) { j.Task.Driver = "x" }))
	await(t, "the run is queued", func() bool { return strings.Contains(fmt.Sprint(h.Progress("queued").Waiting), "are queued") })
	if got := h.Progress("queued").Stuck; got != "" {
		t.Errorf("queued run: got stuck because %q, want not stuck", got)
	}
	if got, want := h.Progress("unplaceable").Stuck, "no node can take it"; !strings.HasPrefix(got, want) {
		t.Errorf("unplaceable run: got stuck because %q, want %q", got, want)
	}
}

// TestThrottlingIsExplained: a run that waits because a web server asked for fewer requests must not look stuck.
func TestThrottlingIsExplained(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", never)
	f.throttles = []*wire.Pause{{Host: "data.example.org", WaitMs: 600_000, Reason: "429 Too Many Requests"}}
	f.connect(nil)
	reads := func(source string) func(*sheaf.Job) {
		return func(j *sheaf.Job) { j.Inputs = []sheaf.Input{{Name: "in", Source: source, Mount: "/in"}} }
	}
	h.submit(t, "far", job(reads("https://data.example.org/a.csv")))
	h.submit(t, "near", job(reads("file:///srv")))
	f.await("both are at the node, and its heartbeat arrived", func() bool {
		e, err := h.Explain("far", -1)
		return err == nil && len(f.assigned) == 2 &&
			strings.Contains(strings.Join(e.Summary, "\n"), `for data.example.org, which answered "429 Too Many Requests"`)
	})
	if e, err := h.Explain("near", -1); err != nil || strings.Contains(strings.Join(e.Summary, "\n"), "data.example.org") {
		t.Errorf("run with local files: got %+v, %v; want no throttling", e, err)
	}
}

// TestFullNodeNamesItsBottleneck: a node with idle cores was only called full.
func TestFullNodeNamesItsBottleneck(t *testing.T) {
	h := startHost(t, "", "")
	newFakeClient(t, h, "a", never).connect(nil)
	h.submit(t, "small", job())
	h.submit(t, "large", job(func(j *sheaf.Job) { j.Task.Resources.Memory = 1 << 30 }))
	for _, id := range []sheaf.RunID{"small", "large"} {
		h.awaitRun(t, id, "it is placed", func(r *state.Run) bool { return r.Counts().Assigned == 1 })
	}
	snap := h.Snapshot()
	if n := h.DescribeNodes(snap)(snap.Node("a")); n.Load < 1 || n.Bottleneck != "memory" {
		t.Errorf("got the load %v by %q, want at least 1 by memory", n.Load, n.Bottleneck)
	}
}
