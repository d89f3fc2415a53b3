package server_test

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/newlevel"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// site is a region with one client, and the home of the runs whose partitions that client gets. Both may be the same.
type site struct {
	t            *testing.T
	home, worker *region
	client       *fakeClient
	outcome      atomic.Uint32 // of executions; 0 means that they never end
}

// shortLeases lets a test lose clients. Fake clients send a heartbeat every two seconds.
func shortLeases(c *server.Config) {
	c.Heartbeat = server.Heartbeat{Lease: 4 * time.Second, Grace: time.Second, Outputs: 100 * time.Millisecond}
}

func newSite(t *testing.T, remote bool, opts ...func(*server.Config)) *site {
	s := &site{t: t, home: &region{t: t, name: "eu", dir: tempDir(t), authority: "eu", opts: opts}}
	s.home.start()
	s.worker = s.home
	if remote {
		s.worker = &region{t: t, name: "us", dir: tempDir(t), authority: "eu", opts: opts}
		s.worker.start(s.home)
		await(t, "us takes part", func() bool { return s.home.Snapshot().Node(sheaf.RegionNode("us")) != nil })
	}
	s.outcome.Store(uint32(sheaf.OutcomeSucceeded))
	s.client = s.connect(s.worker, "first")
	return s
}

// connect starts a client that merges, too. Its executions that never end count as queued.
func (s *site) connect(r *region, id string) *fakeClient {
	f := newFakeClient(s.t, r.host, id, func(execution) sheaf.Outcome { return sheaf.Outcome(s.outcome.Load()) })
	f.region, f.isQueued = "global", func(execution) bool { return true }
	f.runPhase = func(f *fakeClient, w execution) {
		sum := sha256.Sum256([]byte("merged"))
		_, _ = f.servers.SealResult(s.t.Context(), &wire.SealResultRequest{ // the status of the run shows a failure
			Run: string(w.run), Generation: w.generation, MergeAttempt: w.attempt, Digest: sum[:], Node: f.id, Session: f.session,
		})
	}
	s.t.Cleanup(f.phases.Wait)
	return f.connect(nil)
}

func (s *site) job(change ...func(*sheaf.Job)) sheaf.Job {
	return job(append(change, acrossRegions(sheaf.UnreachableFail, time.Minute, map[string]int{s.worker.name: 4}))...)
}

// run submits the run "r", and waits until it has a status.
func (s *site) run(status sheaf.RunStatus, change ...func(*sheaf.Job)) {
	s.t.Helper()
	s.home.submit(s.t, "r", s.job(change...))
	s.await(status)
}

func (s *site) await(status sheaf.RunStatus) {
	s.t.Helper()
	s.home.awaitRun(s.t, "r", "it is "+string(status), func(r *state.Run) bool { return r.Status == status })
}

// submitHanging submits the run "r", and waits until the client has partitions of it that never end.
func (s *site) submitHanging() {
	s.t.Helper()
	s.outcome.Store(0)
	s.run(sheaf.RunRunning)
	s.client.await("it has all partitions", func() bool { return len(s.client.assigned) == 4 })
}

func (s *site) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) loseClient() {
	s.client.disconnect()
	await(s.t, "the client is down", func() bool { return s.worker.Snapshot().Node("first").Status == sheaf.NodeDown })
}

// retry expects that a retry makes the run succeed with all outputs.
func (s *site) retry(kind server.RetryKind, partitions sheaf.Ranges) {
	s.t.Helper()
	s.outcome.Store(uint32(sheaf.OutcomeSucceeded))
	s.must(s.home.Retry(s.t.Context(), "r", kind, partitions, 0))
	s.home.awaitStatus(s.t, "r", sheaf.RunSucceeded)
	s.awaitLost(0, "")
}

// awaitLost waits until the status, the readers of the result and the jobs that read it agree on what is lost.
func (s *site) awaitLost(want int, reason string) {
	s.t.Helper()
	await(s.t, "the home knows what is lost: "+reason, func() bool {
		snap := s.home.Snapshot()
		r, got := snap.Run("r"), 0
		for i := range 4 {
			if err := s.home.OutputLoss(snap, r, i); err != nil && strings.Contains(err.Msg, reason) &&
				strings.Contains(err.Hint, "retry -lost r") {
				got++
			}
		}
		return got == want && s.home.UnavailableOutputs(snap, r) == want
	})
}

func withOutputs(j *sheaf.Job) {
	j.Outputs = []sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion}}
}

// runOperations has a test for everything that users or faults do to a run. Fields of server.RunChange have their names.
var runOperations = map[string]func(*site){
	"Priority": func(s *site) {
		s.submitHanging()
		s.must(s.home.Change(s.t.Context(), "r", server.RunChange{Priority: ptr(90)}))
		s.client.await("it has the priority", func() bool { return s.client.specs["r"].Priority == 90 })
	},
	"Paused": func(s *site) {
		s.submitHanging()
		s.must(s.home.Change(s.t.Context(), "r", server.RunChange{Paused: ptr(true)}))
		s.worker.awaitRun(s.t, "r", "the queue is back", func(r *state.Run) bool { return r.Paused() && r.Counts().Assigned == 0 })
		s.outcome.Store(uint32(sheaf.OutcomeSucceeded))
		s.must(s.home.Change(s.t.Context(), "r", server.RunChange{Paused: ptr(false)}))
		s.home.awaitStatus(s.t, "r", sheaf.RunSucceeded)
	},
	"Management": func(s *site) {
		s.submitHanging()
		s.must(s.home.Change(s.t.Context(), "r", server.RunChange{Paused: ptr(true), Management: true}))
		s.worker.awaitRun(s.t, "r", "the queue is back", func(r *state.Run) bool { return r.Paused() && r.Counts().Assigned == 0 })
		if _, err := s.home.Change(s.t.Context(), "r", server.RunChange{Paused: ptr(false)}); sheaf.ClassOf(err) != sheaf.Denied {
			s.t.Errorf("release without a management token: got %v, want it denied", err)
		}
		s.outcome.Store(uint32(sheaf.OutcomeSucceeded))
		s.must(s.home.Change(s.t.Context(), "r", server.RunChange{Paused: ptr(false), Management: true}))
		s.home.awaitStatus(s.t, "r", sheaf.RunSucceeded)
	},
	"Parallelism": func(s *site) {
		s.outcome.Store(0)
		s.must(s.home.SubmitWith(s.t.Context(), "r", s.job(), server.SubmitOptions{Paused: true}))
		s.must(s.home.Change(s.t.Context(), "r", server.RunChange{Parallelism: ptr(1), Paused: ptr(false)}))
		s.client.await("it has a partition", func() bool { return len(s.client.assigned) > 0 })
		if got := s.home.Snapshot().Run("r").InFlight(); got != 1 {
			s.t.Errorf("got %d executions, want 1", got)
		}
	},
	"pause, cancel, retry and release": func(s *site) {
		s.submitHanging()
		s.must(s.home.Change(s.t.Context(), "r", server.RunChange{Paused: ptr(true)}))
		s.worker.awaitRun(s.t, "r", "it is paused", (*state.Run).Paused)
		s.must(s.home.Cancel(s.t.Context(), "r"))
		s.worker.awaitStatus(s.t, "r", sheaf.RunCancelled)
		s.outcome.Store(uint32(sheaf.OutcomeSucceeded))
		s.must(s.home.Retry(s.t.Context(), "r", server.RetryFailed, nil, 0))
		s.must(s.home.Change(s.t.Context(), "r", server.RunChange{Paused: ptr(false)}))
		s.await(sheaf.RunSucceeded)
	},
	"cancel and retry": func(s *site) {
		s.submitHanging()
		s.must(s.home.Cancel(s.t.Context(), "r"))
		s.client.await("the kills", func() bool { return len(s.client.kills) == 4 })
		s.retry(server.RetryFailed, nil)
	},
	"retry partitions": func(s *site) {
		s.outcome.Store(uint32(sheaf.OutcomeFailed))
		s.run(sheaf.RunFailed, func(j *sheaf.Job) { j.Retry.Attempts = 1 })
		s.retry(server.RetryPartitions, sheaf.Ranges{{First: 0, Last: 3}})
	},
	"delete": func(s *site) {
		s.run(sheaf.RunSucceeded)
		s.must(s.home.Delete(s.t.Context(), "r"))
		s.client.await("the deletion", func() bool { return s.client.ended["r"] })
	},
	"outputs missing on a client": func(s *site) {
		s.run(sheaf.RunSucceeded)
		s.client.reportsMissing = true
		row := s.worker.Snapshot().Run("r").Row(0)
		one := &wire.Executions{Run: "r", First: []uint32{0}, Count: []uint32{1}, Attempt: []uint32{row.Attempt}}
		s.client.out <- &wire.FromClient{Body: &wire.FromClient_Lacking{Lacking: &wire.Lacking{Outputs: one}}}
		s.awaitLost(4, "no longer has it")
		s.retry(server.RetryLost, nil)
	},
	"client down after the run": func(s *site) {
		s.run(sheaf.RunSucceeded)
		s.loseClient()
		s.awaitLost(4, "first")
		s.client = s.connect(s.worker, "first")
		s.awaitLost(0, "")
		s.loseClient()
		s.awaitLost(4, "is down")
		s.connect(s.worker, "second")
		s.retry(server.RetryLost, nil)
	},
	"client purged after the run": func(s *site) {
		s.run(sheaf.RunSucceeded)
		s.loseClient()
		s.must(s.worker.Purge(s.t.Context(), "first", true))
		s.awaitLost(4, "is lost")
		s.connect(s.worker, "second")
		s.retry(server.RetryLost, nil)
	},
	"client down before the merge": func(s *site) {
		s.client.runPhase = nil
		s.run(sheaf.RunMerging, withOutputs)
		s.loseClient()
		s.await(sheaf.RunRunning)
		s.connect(s.worker, "second")
		s.connect(s.home, "merger")
		s.home.awaitStatus(s.t, "r", sheaf.RunSucceeded)
		s.awaitLost(0, "")
	},
	"client down with a queue": func(s *site) {
		s.interruptQueue(func() {
			s.loseClient()
			s.connect(s.worker, "second")
		})
	},
	"client down without a replacement": func(s *site) {
		s.loseClient()
		s.home.submit(s.t, "r", s.job())
		s.awaitExplanation("first: is down")
		s.connect(s.worker, "second")
		s.await(sheaf.RunSucceeded)
	},
	"drain of the only client": func(s *site) {
		s.submitHanging()
		s.must(s.worker.Drain(s.t.Context(), "first", 0))
		s.awaitExplanation("first: is ineligible")
		s.outcome.Store(uint32(sheaf.OutcomeSucceeded))
		s.must(s.worker.CancelDrain(s.t.Context(), "first"))
		s.await(sheaf.RunSucceeded)
	},
	"restart of a client with a queue": func(s *site) {
		s.interruptQueue(func() {
			s.client.disconnect()
			repeated := newFakeClient(s.t, s.worker.host, "first", succeed)
			repeated.region, repeated.boot = "global", "second boot"
			repeated.connect(nil)
		})
	},
}

// awaitExplanation waits until the home has all partitions of the run "r" back, and names a cause.
func (s *site) awaitExplanation(cause string) {
	s.t.Helper()
	await(s.t, "the explanation has "+cause, func() bool {
		e, err := s.home.Explain("r", -1)
		return err == nil && s.home.Snapshot().Run("r").InFlight() == 0 && strings.Contains(strings.Join(e.Summary, "\n"), cause)
	})
}

// interruptQueue interrupts a client on which one partition runs and three wait. Only that one must count a loss.
func (s *site) interruptQueue(interrupt func()) {
	s.submitHanging()
	running := &wire.Executions{Run: "r"}
	state.AppendExecution(running, 0, s.worker.Snapshot().Run("r").Row(0).Attempt)
	s.client.out <- &wire.FromClient{Body: &wire.FromClient_Pulse{Pulse: &wire.Pulse{Runs: []*wire.RunRate{{Run: "r", Slots: 1}}}}}
	s.client.out <- &wire.FromClient{Body: &wire.FromClient_Running{Running: running}}
	await(s.t, "one runs", func() bool { return s.worker.Progress("r").Running.Len() == 1 })
	s.outcome.Store(uint32(sheaf.OutcomeSucceeded))
	interrupt()
	r := s.home.awaitStatus(s.t, "r", sheaf.RunSucceeded)
	for i, want := range []int{1, 0, 0, 0} {
		if got := int(r.Row(i).Losses); got != want {
			s.t.Errorf("partition %d: got %d losses, want %d", i, got, want)
		}
	}
}

// TestOperationsInEveryRegion: an operation has the same effect whether the partitions run at home or in another region.
func TestOperationsInEveryRegion(t *testing.T) {
	t.Parallel()
	for _, f := range reflect.VisibleFields(reflect.TypeFor[server.RunChange]()) {
		if runOperations[f.Name] == nil {
			t.Errorf("got no test of RunChange.%s, want one in runOperations", f.Name)
		}
	}
	// Most of their time is spent waiting for leases, so they all run concurrently, whatever -parallel says.
	var all sync.WaitGroup
	for name, test := range runOperations {
		var opts []func(*server.Config)
		if strings.HasPrefix(name, "client ") {
			opts = append(opts, shortLeases)
		}
		all.Go(func() { t.Run(name+" at home", func(t *testing.T) { test(newSite(t, false, opts...)) }) })
		all.Go(func() { t.Run(name+" in another region", func(t *testing.T) { test(newSite(t, true, opts...)) }) })
	}
	all.Wait()
}

// Runs waited forever if they came to need a region that was silent already, or that had never registered.
func TestRunsEndWithoutTheirRegion(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	startIdleRegion(t, "ap", s.home)
	await(t, "eu knows ap", func() bool { return len(s.home.federation.List()) == 3 })
	s.worker.shutdown()
	for _, region := range []string{"us", "ap"} {
		id := sheaf.RunID("in-" + region)
		s.home.submit(t, id, job(acrossRegions(sheaf.UnreachableFail, 50*time.Millisecond, map[string]int{region: 2})))
		for range 2 {
			if r := s.home.awaitStatus(t, id, sheaf.RunFailed); !strings.Contains(r.Error, "region "+region+" did not answer") {
				t.Errorf("got error %q, want one about region %s", r.Error, region)
			}
			s.must(s.home.Retry(t.Context(), id, server.RetryFailed, nil, 0))
		}
	}
}

// A region that missed the end of a run, and heard only of its deletion, kept its share and the outputs for ever.
func TestDeletionEndsAShare(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	s.submitHanging()
	s.client.disconnect()
	s.worker.shutdown()
	s.must(s.home.Cancel(t.Context(), "r"))
	s.await(sheaf.RunCancelled)
	s.must(s.home.Delete(t.Context(), "r"))
	s.worker.start(s.home)
	await(t, "the share is deleted", func() bool { return s.worker.Snapshot().Run("r") == nil })
}

// A region that responded but had no usable client kept its partitions for ever.
func TestPartitionsLeaveRegionWithoutUsableClients(t *testing.T) {
	t.Parallel()
	for name, disable := range map[string]func(*site){
		"down":    (*site).loseClient,
		"drained": func(s *site) { s.must(s.worker.Drain(s.t.Context(), "first", 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, true, shortLeases)
			s.outcome.Store(0)
			runs := map[sheaf.RunID]sheaf.Job{
				"free": job(count(4), acrossRegions(sheaf.UnreachableWait, time.Hour, map[string]int{"eu": 0, "us": 0})),
			}
			fixed := map[string]int{"eu": 1, "us": 3}
			for _, choice := range []string{sheaf.UnreachableFail, sheaf.UnreachableMove, sheaf.UnreachableSkip} {
				runs[sheaf.RunID(choice)] = job(acrossRegions(choice, 3*time.Second, fixed))
			}
			for id, j := range runs {
				s.home.submit(t, id, j)
				s.worker.awaitRun(t, id, "the client has partitions", func(r *state.Run) bool { return r.InFlight() > 0 })
			}
			disable(s)
			s.home.submit(t, "r", job(acrossRegions(sheaf.UnreachableWait, time.Millisecond, fixed)))
			for id, j := range runs {
				s.home.submit(t, "later-"+id, j)
			}
			s.home.client("idle")
			for id := range runs {
				s.home.awaitStatus(t, id, sheaf.RunSucceeded)
				s.home.awaitStatus(t, "later-"+id, sheaf.RunSucceeded)
			}
			s.awaitExplanation("region us: none of its nodes can take the run")
			if got := s.home.Snapshot().Run("r").Counts(); got.Pending != 3 {
				t.Errorf("got %+v, want the fixed share of a run that waits to be pending", got)
			}
		})
	}
}

// A region whose level was too low for a job ended its session again and again, which also stalled all other runs.
func TestShareNeedsAHigherLevel(t *testing.T) {
	t.Parallel()
	eu := startRegion(t, "eu")
	us := &region{t: t, name: "us", dir: tempDir(t), authority: "eu", limit: new(level.Floor)}
	us.start(eu)
	await(t, "us takes part", func() bool { return eu.Snapshot().Node(sheaf.RegionNode("us")) != nil })
	us.client("a")
	eu.submit(t, "r", job(acrossRegions(sheaf.UnreachableWait, time.Minute, map[string]int{"us": 1}), newlevel.Use))
	await(t, "the run says which level it waits for", func() bool {
		e, err := eu.Explain("r", -1)
		return err == nil && strings.Contains(fmt.Sprint(e.Summary), fmt.Sprint(newlevel.Feature+" need level ", level.Newest))
	})
	eu.submit(t, "other", job(acrossRegions(sheaf.UnreachableWait, time.Minute, map[string]int{"us": 2})))
	eu.awaitStatus(t, "other", sheaf.RunSucceeded)
}

// A job that read a result without its tolerated failed partitions got no warning.
func TestIncompleteInputIsReported(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.client.decide = func(w execution) sheaf.Outcome {
		if w.partition == 1 && w.generation == 1 {
			return sheaf.OutcomeFailed
		}
		return sheaf.OutcomeSucceeded
	}
	s.run(sheaf.RunSucceeded, withOutputs, func(j *sheaf.Job) { j.Retry.Attempts, j.Failure.Tolerate = 1, sheaf.Threshold{Percent: 50} })
	got, remedies := s.home.InputWarnings(s.home.Snapshot(), []sheaf.RunID{"r", "r"}, true)
	want := []sheaf.Remedy{{Kind: sheaf.RemedyRetryFailed, Run: "r"}}
	if len(got) != 1 || !strings.Contains(got[0], "1 of its 4 partitions failed") || !slices.Equal(remedies, want) {
		t.Errorf("got warnings %q and the remedies %v, want one about the failed partition", got, remedies)
	}
	s.retry(server.RetryFailed, nil)
	if got, _ := s.home.InputWarnings(s.home.Snapshot(), []sheaf.RunID{"r"}, true); got != nil {
		t.Errorf("got warnings %q after the retry, want none", got)
	}
}
