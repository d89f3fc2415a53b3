package server_test

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLostMergedManifest: a retry of lost outputs only merges again if only the merged manifest is lost, whether it is
// missing on its node or the node is gone.
func TestLostMergedManifest(t *testing.T) {
	t.Parallel() // waits for a lease to expire
	h := startHost(t, "", "", func(c *server.Config) { c.Heartbeat = server.Heartbeat{} })
	merge := func(f *fakeClient, w execution) {
		sum := sha256.Sum256([]byte("merged"))
		if _, err := f.servers.SealResult(t.Context(), &wire.SealResultRequest{Run: string(w.run), Generation: w.generation,
			MergeAttempt: w.attempt, Digest: sum[:], Node: f.id, Session: f.session}); err != nil {
			t.Errorf("seal: %v", err)
		}
	}
	eligible := func(value bool) {
		if _, err := h.SetEligible(t.Context(), "a", value); err != nil {
			t.Error(err)
		}
	}
	outputs := func(j *sheaf.Job) { j.Outputs = []sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion}} }
	retry := func(id sheaf.RunID) {
		t.Helper()
		if _, err := h.Retry(t.Context(), id, server.RetryLost, nil, 0); err != nil {
			t.Fatal(err)
		}
		if r := h.awaitStatus(t, id, sheaf.RunSucceeded); r.Generation != 2 || !r.Result.Sealed {
			t.Errorf("after the retry: got %+v, want generation 2 with a sealed result", r.Stub())
		}
	}

	a := newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if w.run == "elsewhere" && w.partition == 2 && w.generation == 1 {
			eligible(false) // so that the merge runs on the other node
		}
		return sheaf.OutcomeSucceeded
	})
	a.runPhase = merge
	a.connect(nil)
	h.submit(t, "r", job(count(3), outputs))
	h.awaitStatus(t, "r", sheaf.RunSucceeded)
	if _, err := h.Retry(t.Context(), "r", server.RetryLost, nil, 0); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("a retry where nothing is lost: got %v, want Conflict", err)
	}
	a.out <- &wire.FromClient{Body: &wire.FromClient_Lacking{Lacking: &wire.Lacking{Outputs: &wire.Executions{Run: "r"}, MergeAttempt: 1,
		Reason: "it is gone"}}}
	h.awaitRun(t, "r", "the loss is recorded", func(r *state.Run) bool { return r.Lost.Len() == 1 })
	retry("r")

	h.submit(t, "elsewhere", job(count(3), outputs))
	a.await("the partitions", func() bool { return a.assigned[execution{"elsewhere", wire.Kind_KIND_PARTITION, 1, 2, 1}] == 1 })
	b := newFakeClient(t, h, "b", succeed)
	b.runPhase = merge
	b.connect(nil)
	h.awaitStatus(t, "elsewhere", sheaf.RunSucceeded)
	b.phases.Wait()
	b.disconnect()
	await(t, "the node with the merged manifest is down", func() bool { return h.Snapshot().Node("b").Status == sheaf.NodeDown })
	eligible(true)
	retry("elsewhere")
	a.phases.Wait()
}

// TestRetryLostDuringMerge: a merge stops waiting for a node that is down, in its own region or in another.
func TestRetryLostDuringMerge(t *testing.T) {
	t.Parallel()
	for name, remote := range map[string]bool{"local": false, "remote": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, remote, shortLeases, func(c *server.Config) { c.Heartbeat.Outputs = time.Hour })
			s.client.runPhase = nil
			s.run(sheaf.RunMerging, withOutputs)
			if _, err := s.home.Retry(t.Context(), "r", server.RetryLost, nil, 0); sheaf.ClassOf(err) != sheaf.Conflict {
				t.Errorf("while nothing is lost: got %v, want Conflict", err)
			}
			s.loseClient()
			s.awaitLost(4, "")
			s.connect(s.worker, "second")
			s.connect(s.home, "merger")
			s.retry(server.RetryLost, nil)
		})
	}
}
