package network

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// fault happens to one agent during a run that reads a shared model and publishes its outputs. The holder stores a part of the model
// while that is shared, and outputs while they are published.
type fault struct{ action, victim, phase string }

// faults begins with those of the short history.
var faults = []fault{
	{"kill", "holder", "sharing"},
	{"freeze", "peer", "sharing"},
	{"kill", "leader", "publishing"},
	{"corrupt", "holder", "publishing"},

	{"freeze", "holder", "sharing"},
	{"corrupt", "holder", "sharing"},
	{"kill", "peer", "sharing"},
	{"corrupt", "peer", "sharing"},
	{"kill", "leader", "sharing"},
	{"freeze", "leader", "sharing"},
	{"kill", "holder", "publishing"},
	{"freeze", "holder", "publishing"},
	{"kill", "merger", "publishing"},
	{"freeze", "merger", "publishing"},
	{"corrupt", "merger", "publishing"},
	{"freeze", "leader", "publishing"},
}

// TestFaults: whatever happens to holders and peers, no task reads a wrong byte, no manifest names one, and every run ends.
func TestFaults(t *testing.T) {
	t.Parallel()
	for seed := range harness.Scale[uint64](1, 30) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			shared, random := &harness.SharedT{T: t}, seeded.Rand(seed, 0)
			c := startCluster(shared, 3, harness.Scale(4, 6), "lease = \"5s\"\ngrace = \"2s\"\noutputs = \"1s\"")
			for _, i := range random.Perm(harness.Scale(4, len(faults)))[:harness.Scale(4, 8)] {
				f := faults[i]
				name := f.action + "-" + f.victim + "-" + f.phase
				shared.Subtest(name, func(t *testing.T) { c.runWithFault(t, name, f, random) })
			}
			shared.Subtest("late write", c.lateWrite)
		})
	}
}

func (c *cluster) runWithFault(t *testing.T, run string, f fault, random *rand.Rand) {
	model, dir := harness.RandomFiles(t, 1, modelBytes), harness.RandomFiles(t, files, fileBytes)
	source := c.compute(run+"-model", model, harness.Scale("1", "1-2"), 1+random.IntN(3))
	peer, script := c.Clients[2+random.IntN(len(c.Clients)-2)], compare(model)
	if f.action == "corrupt" && f.victim == "peer" { // no node notices a change to bytes that it has verified
		script = fmt.Sprintf("[ ${node.name} = %s ] || %s", peer.Name, script)
	}
	spec := job(run, on(harness.Scale("2-4", "3-6")), broadcast(source), produce(dir, script), publishToLake)
	victims := map[string]*harness.Agent{"peer": peer}
	var resume func()
	var stored string // the victim's directory with the files in transit
	if f.phase == "sharing" {
		resume, stored = c.slowSharing(run, spec, modelBytes/8+random.IntN(modelBytes/3)), "store/runs/"+run+"-model"
		nodes, holder := c.Nodes(), c.Partition(run+"-model", 0).Node
		victims["holder"] = c.Clients[slices.IndexFunc(c.Clients, func(a *harness.Agent) bool { return nodes[a.Name].ID == holder })]
		if f.victim == "peer" {
			stored = "cache"
		}
	} else {
		method, path := http.MethodPut, outputs
		if f.action == "corrupt" { // before the holder reads its files
			method, path = http.MethodGet, probe
		}
		held := c.holdPublishing(run, spec, method, path)
		resume, stored, victims["holder"], victims["merger"] = held.resume, "store/runs/"+run, held.holder, held.merger
	}
	victims["leader"] = c.Leader()
	victim := victims[f.victim]
	switch f.action {
	case "kill":
		victim.Crash()
	case "freeze":
		victim.Machine.Freeze()
	case "corrupt":
		c.corrupt(victim, stored)
	}
	resume()

	// A run must end without the victim, unless that has the only copy of the model.
	hasOnlyCopy, returnsEarly := f.victim == "holder" && f.phase == "sharing", harness.Long && random.IntN(3) == 0
	t.Logf("victim: %s; returns early: %v", victim.Name, returnsEarly)
	if hasOnlyCopy && f.action != "corrupt" && !returnsEarly {
		harness.WaitFor(t, "the holder is lost", func() bool { return c.Nodes()[victim.Name].Status == sheaf.NodeDown })
	}
	if hasOnlyCopy || returnsEarly {
		c.Recover()
	}
	s := c.WaitRun(run, "the run ends", harness.Finished)
	c.Recover()
	for _, p := range c.Partitions(run) {
		if p.ExitCode != nil && *p.ExitCode == wrongInput {
			t.Errorf("partition %d: got a wrong model, want the original", p.Index)
		}
	}
	if s.Status == sheaf.RunSucceeded {
		harness.CheckPublished(t, filepath.Join(c.s3.Dir, "lake", run), dir)
	} else if !hasOnlyCopy || f.action != "corrupt" {
		t.Errorf("got %+v, want success", s)
	}
}

// slowSharing submits a run over slow links, and returns once a reader has received some bytes.
func (c *cluster) slowSharing(run, spec string, received int) (resume func()) {
	c.capLinks(modelBytes / 6)
	before := c.Config.Network.Traffic()
	c.Submit(run, spec)
	harness.WaitFor(c.T, "the model is in transit", func() bool {
		now := c.Config.Network.Traffic()
		return slices.ContainsFunc(c.Clients, func(a *harness.Agent) bool { return now[a.Name].In-before[a.Name].In > received })
	})
	return func() { c.capLinks(linkRate) }
}

// These are in the names of the objects that a merge writes.
const (
	probe   = "/.probe/id"
	outputs = "/outputs/"
)

func isRequest(r *http.Request, method, path string) bool {
	return r.Method == method && strings.Contains(r.URL.Path, path)
}

// heldRequest is a holder's request that has not reached the bucket.
type heldRequest struct {
	merger, holder *harness.Agent
	late           *http.Request // a copy that outlives its sender
	resume         func()
}

// holdPublishing submits a run, and holds back the first such request of another node than that of the merge.
func (c *cluster) holdPublishing(run, spec, method, path string) *heldRequest {
	var merger atomic.Pointer[harness.Agent]
	var held atomic.Pointer[heldRequest]
	ctx, resume := context.WithCancel(c.T.Context())
	c.intercept(func(from *harness.Agent, _ http.ResponseWriter, r *http.Request) bool {
		if isRequest(r, http.MethodPut, probe) {
			merger.Store(from)
		}
		if m := merger.Load(); m != nil && m != from && isRequest(r, method, path) {
			body, err := io.ReadAll(r.Body)
			late := r.Clone(context.Background())
			r.Body, late.Body = io.NopCloser(bytes.NewReader(body)), io.NopCloser(bytes.NewReader(body))
			if err == nil && held.CompareAndSwap(nil, &heldRequest{m, from, late, resume}) {
				<-ctx.Done()
			}
		}
		return false
	})
	c.Submit(run, spec)
	c.WaitRun(run, "a holder publishes", func(sheaf.RunSummary) bool { return held.Load() != nil })
	return held.Load()
}

// lateWrite: a holder's object arrives after its merge has died and the next one has published. Deleting the run removes only that object.
func (c *cluster) lateWrite(t *testing.T) {
	dir := harness.RandomFiles(t, files, fileBytes)
	held := c.holdPublishing("late", job("late", produce(dir, ""), publishToLake), http.MethodPut, outputs)
	held.merger.Crash()
	c.Recover()
	c.WaitSuccess("late")
	c.s3.Forwarder().ServeHTTP(httptest.NewRecorder(), held.late)
	object := filepath.Join(c.s3.Dir, held.late.URL.Path)
	if _, err := os.Stat(object); err != nil {
		t.Fatal(err)
	}
	c.Leader().MustRun("job", "delete", "late")
	harness.WaitFor(t, "the late object is deleted", func() bool { _, err := os.Stat(object); return os.IsNotExist(err) })
	harness.CheckPublished(t, filepath.Join(c.s3.Dir, "lake", "late"), dir)
}
