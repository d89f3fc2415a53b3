package server_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// startTeams starts a server with these namespaces, and a client whose executions never end.
func startTeams(t *testing.T, namespaces ...string) (*host, *fakeClient) {
	t.Helper()
	h := startHost(t, "", "")
	await(t, "the log has the newest level", func() bool { return h.Snapshot().Level() == level.Newest })
	for _, name := range namespaces {
		if _, err := h.PutNamespace(t.Context(), sheaf.Namespace{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	return h, newFakeClient(t, h, "a", never).connect(nil)
}

func (h *host) putQuota(t *testing.T, namespace string, q sheaf.Quota) {
	t.Helper()
	if err := h.PutQuota(t.Context(), namespace, q); err != nil {
		t.Fatal(err)
	}
}

// addPool creates a pool and a join token for some namespaces.
func (h *host) addPool(t *testing.T, name string, namespaces ...string) {
	t.Helper()
	node := sheaf.PoolNode{Cores: 1, Memory: 1 << 30, Drivers: []string{"exec"}}
	if err := h.PutPool(t.Context(), sheaf.Pool{Name: name, Max: 1, Namespaces: namespaces, Node: node}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := h.CreateJoinToken(t.Context(), name, "", namespaces, nil, time.Hour); err != nil {
		t.Fatal(err)
	}
}

// grants describes the pools and join tokens, with their namespaces.
func (h *host) grants() (list []string) {
	snap := h.Snapshot()
	for pool := range snap.Pools() {
		list = append(list, fmt.Sprintf("pool %s %v", pool.Name, pool.Namespaces))
	}
	for token := range snap.JoinTokens() {
		list = append(list, fmt.Sprintf("token %s %v", token.Pool, token.Namespaces))
	}
	slices.Sort(list)
	return list
}

// awaitExecution waits until the client has an execution of a run, and returns it.
func (f *fakeClient) awaitExecution(run sheaf.RunID) (found execution) {
	f.t.Helper()
	f.await("an execution of "+string(run), func() bool {
		for w := range f.assigned {
			if w.run == run {
				found = w
			}
		}
		return found.run == run
	})
	return found
}

// TestDeletedNamespaceLosesItsGrants: the join tokens and pools of a deleted namespace served a new one of that name, so the old team's
// nodes got the new team's jobs and secrets.
func TestDeletedNamespaceLosesItsGrants(t *testing.T) {
	h, _ := startTeams(t, "course", "lab")
	h.addPool(t, "laptops", "course")
	h.addPool(t, "shared", "course", "lab")
	h.addPool(t, "servers", "lab")
	if _, err := h.DeleteNamespace(t.Context(), "course"); err != nil {
		t.Fatal(err)
	}
	if _, err := h.PutNamespace(t.Context(), sheaf.Namespace{Name: "course"}); err != nil {
		t.Fatal(err)
	}
	if got, want := h.grants(), []string{"pool servers [lab]", "pool shared [lab]", "token servers [lab]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestNamespaceDeletedInAnotherRegion: join tokens and pools outlived a namespace whose deletion arrived by replication.
func TestNamespaceDeletedInAnotherRegion(t *testing.T) {
	t.Parallel() // it waits for replication
	eu := startRegion(t, "eu")
	eu.namespace("course", "")
	us := startRegion(t, "us", eu)
	await(t, "us has the namespace", func() bool { return us.Snapshot().Namespace("course") != nil })
	us.addPool(t, "laptops", "course")
	if _, err := eu.DeleteNamespace(t.Context(), "course"); err != nil {
		t.Fatal(err)
	}
	await(t, "us has no pool and no join token", func() bool { return len(us.grants()) == 0 })
}

// TestExplanationBeginsWithThePermanentCause: a run that needs more memory than any node has was listed as waiting for the quota.
func TestExplanationBeginsWithThePermanentCause(t *testing.T) {
	h, f := startTeams(t)
	h.putQuota(t, "default", sheaf.Quota{Limit: sheaf.QuotaAmounts{Cores: ptr(0.1)}})
	h.submit(t, "busy", job())
	f.awaitExecution("busy")
	h.submit(t, "huge", job(func(j *sheaf.Job) { j.Task.Resources.Memory = 60 << 40 }))
	h.checkExplanation(t, "huge", "waits for the quota")
	if e, err := h.Explain("huge", -1); err != nil || len(e.Summary) == 0 || !strings.Contains(e.Summary[0], "memory") {
		t.Errorf("got %q, %v, want the memory first", e.Summary, err)
	}
}

// TestExplanationWhileAPoolSuppliesNodes: while its Slurm jobs were queued, a pipeline reported that the one present node, which only
// stores results, has no driver.
func TestExplanationWhileAPoolSuppliesNodes(t *testing.T) {
	h, _ := startTeams(t)
	h.addPool(t, "slurm", "default")
	h.submit(t, "r", job(func(j *sheaf.Job) { j.Task.Driver = "exec" }))
	var got string
	await(t, "the run counts for the pool", func() bool {
		e, err := h.Explain("r", -1)
		got = strings.Join(e.Summary, "\n")
		return err == nil && strings.Contains(got, "it counts for pool slurm")
	})
	if strings.Contains(got, "has no driver") {
		t.Errorf("got %q, want only the pool", got)
	}
}

// TestSpaceIsKeptWhileWorkWaits: nodes did not learn that a namespace had more work, so borrowers began in each gap between its executions.
func TestSpaceIsKeptWhileWorkWaits(t *testing.T) {
	t.Parallel() // it waits for the leader's passes
	h, f := startTeams(t, "lab")
	h.putQuota(t, "default", sheaf.Quota{Guarantee: sheaf.QuotaAmounts{Cores: ptr(0.1)}})
	h.putQuota(t, "lab", sheaf.Quota{Guarantee: sheaf.QuotaAmounts{Cores: ptr(0.1)}})
	awaitKept := func(wantSteady, wantLab bool) {
		t.Helper()
		f.await(fmt.Sprintf("KeepSpace is %t for steady and %t for lab", wantSteady, wantLab), func() bool {
			kept := map[string]bool{}
			for _, r := range f.guarantees.GetRuns() {
				kept[r.GetRun()] = r.GetKeepSpace()
			}
			return maps.Equal(kept, map[string]bool{"steady": wantSteady, "lab": wantLab})
		})
	}
	h.submit(t, "steady", job())
	f.reportRunning(f.awaitExecution("steady"))
	h.submit(t, "lab", job(func(j *sheaf.Job) { j.Namespace = "lab" }))
	awaitKept(false, true)

	// This run exceeds the guarantee, so the node is notified although nothing is claimed there.
	f.reportRunning(f.awaitExecution("lab"))
	h.submit(t, "next", job())
	awaitKept(true, false)

	f.reportRunning(f.awaitExecution("next"))
	h.submit(t, "unplaced", job(func(j *sheaf.Job) { j.Namespace, j.Task.Resources.Memory = "lab", 60<<40 }))
	awaitKept(false, true)
}
