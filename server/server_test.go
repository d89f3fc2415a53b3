package server_test

import (
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/leaktest"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// At shutdown, memberlist does not wait for a running probe, which ends with its timeout.
func TestMain(m *testing.M) {
	leaktest.Main(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

func TestTenThousandPartitions(t *testing.T) {
	h := startHost(t, tempDir(t), "")
	a := newFakeClient(t, h, "a", succeed).connect(nil)
	b := newFakeClient(t, h, "b", succeed).connect(nil)
	h.submit(t, "big", job(count(10_000)))
	r := h.awaitStatus(t, "big", sheaf.RunSucceeded)
	if c := r.Counts(); c.Succeeded != 10_000 {
		t.Errorf("got counts %+v, want 10,000 succeeded", c)
	}
	for _, f := range []*fakeClient{a, b} {
		f.await("the end of the run", func() bool { _, over := f.ended["big"]; return over })
		for w, n := range f.assigned {
			if n != 1 || w.attempt != 1 {
				t.Fatalf("%s: got %+v %d times, want attempt 1 once", f.id, w, n)
			}
		}
		if len(f.assigned) < 100 { // far more than it gets before the first one ends
			t.Errorf("%s: got %d of 10,000 partitions, want at least 100", f.id, len(f.assigned))
		}
	}
	// Submitting the same run again returns it; another job with its ID is rejected.
	repeated, err := h.Submit(t.Context(), "big", job(count(10_000)))
	if err != nil || repeated.Created || repeated.Run.Status != sheaf.RunSucceeded {
		t.Errorf("repeated submission: got %+v, %v; want the existing run", repeated, err)
	}
	if _, err := h.Submit(t.Context(), "big", job(count(9))); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("another job under the same ID: got %v, want Conflict", err)
	}
}

func TestFailuresRetryElsewhere(t *testing.T) {
	h := startHost(t, "", "")
	newFakeClient(t, h, "bad", func(execution) sheaf.Outcome { return sheaf.OutcomeFailed }).connect(nil)
	good := newFakeClient(t, h, "good", succeed).connect(nil)
	h.submit(t, "r", job(count(40)))
	r := h.awaitStatus(t, "r", sheaf.RunSucceeded)
	if c := r.Counts(); c.Succeeded != 40 {
		t.Errorf("got counts %+v, want 40 succeeded", c)
	}
	retried := 0
	for w := range good.assigned {
		if w.attempt > 1 {
			retried++
		}
	}
	if retried == 0 {
		t.Error("got no retry on the other node, want some")
	}
}

func TestPoisonEndsTheRunWithItsCause(t *testing.T) {
	h := startHost(t, "", "")
	newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if w.partition == 4 {
			return sheaf.OutcomeFailed
		}
		return sheaf.OutcomeSucceeded
	}).connect(nil)
	h.submit(t, "r", job(count(10)))
	r := h.awaitStatus(t, "r", sheaf.RunFailed)
	if c := r.Counts(); c.Succeeded != 9 || c.Failed != 1 || !strings.Contains(r.Error, "it broke") {
		t.Errorf("got counts %+v and error %q, want nine succeeded, one failed, and its stderr", c, r.Error)
	}
	e, err := h.Explain("r", 4)
	if err != nil || e.Partition.Failures != 3 || len(e.Summary) == 0 {
		t.Errorf("got explanation %+v, %v; want three failures and a summary", e, err)
	}
	// A retry runs only that partition, in the next generation.
	if _, err := h.Retry(t.Context(), "r", server.RetryFailed, nil, 0); err != nil {
		t.Fatal(err)
	}
	r = h.awaitRun(t, "r", "the retry", func(r *state.Run) bool { return r.Generation == 2 && r.Status.Terminal() })
	if row := r.Row(4); row.Fence != 6 {
		t.Errorf("after the retry: got attempt %d, want 6", row.Fence)
	}
}

func TestCancelKillsExecutions(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", func(execution) sheaf.Outcome { return 0 }).connect(nil)
	h.submit(t, "r", job(count(1_000_000)))
	f.await("work", func() bool { return len(f.assigned) >= 10 })
	if _, err := h.Cancel(t.Context(), "r"); err != nil {
		t.Fatal(err)
	}
	f.await("the kills", func() bool { return len(f.kills) == len(f.assigned) })
	f.await("the end", func() bool { _, over := f.ended["r"]; return over })
	if c := h.awaitStatus(t, "r", sheaf.RunCancelled).Counts(); c.Cancelled != 1_000_000 {
		t.Errorf("got counts %+v, want all cancelled", c)
	}
	if _, err := h.Cancel(t.Context(), "r"); err != nil {
		t.Errorf("second cancel: got %v, want no error", err)
	}
	if _, err := h.Delete(t.Context(), "r"); err != nil {
		t.Fatal(err)
	}
	f.await("the deletion", func() bool { return f.ended["r"] })
	if _, err := h.Cancel(t.Context(), "nope"); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("cancelled a run that is not there: got %v, want NotFound", err)
	}
}

func TestReconnectLosesNothing(t *testing.T) {
	h := startHost(t, "", "")
	hold := newFakeClient(t, h, "a", func(execution) sheaf.Outcome { return 0 }).connect(nil)
	h.submit(t, "r", job(count(8)))
	hold.await("work", func() bool { return len(hold.assigned) == 8 })
	hold.disconnect()

	// The same start of the agent lists its executions: two are still running. The others never reached it, and are
	// sent again without counting as losses.
	reconnected := newFakeClient(t, h, "a", succeed)
	reconnected.connect(&wire.Hello{Executing: []*wire.Executions{{Run: "r", Generation: 1, First: []uint32{0}, Count: []uint32{2},
		Attempt: []uint32{1}}}})
	reconnected.await("the six others", func() bool { return len(reconnected.assigned) >= 6 })
	r := h.awaitRun(t, "r", "the six others", func(r *state.Run) bool { return r.Counts().Succeeded == 6 })
	for p := range 8 {
		if row := r.Row(p); row.Losses != 0 || p >= 2 && row.Attempt != 2 || p < 2 && row.Attempt != 1 {
			t.Errorf("partition %d: got %+v, want no losses, and attempt 2 unless it was running", p, row)
		}
	}
	reconnected.disconnect()

	// A new start that lists nothing has lost the executions that were delivered.
	restarted := newFakeClient(t, h, "a", succeed)
	restarted.boot = "another"
	restarted.connect(nil)
	r = h.awaitStatus(t, "r", sheaf.RunSucceeded)
	if a, b := r.Row(0), r.Row(1); a.Losses != 1 || b.Losses != 1 || a.Attempt != 2 {
		t.Errorf("after the restart: got %+v and %+v, want one loss each and attempt 2", a, b)
	}
}

func TestRestartOnTheSameDirectory(t *testing.T) {
	dir := tempDir(t)
	h := startHost(t, dir, "")
	address := h.address
	blocked := func(p uint32) bool { return p >= 500 && p < 505 }
	f := newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if blocked(w.partition) {
			return 0
		}
		return sheaf.OutcomeSucceeded
	}).connect(nil)
	h.submit(t, "r", job(count(1000)))
	h.awaitRun(t, "r", "all but the blocked partitions", func(r *state.Run) bool { return r.Counts().Succeeded == 995 })
	if err := h.stop(); err != nil {
		t.Fatal(err)
	}
	<-f.closed

	h = startHost(t, dir, address)
	if c := h.Snapshot().Run("r").Counts(); c.Succeeded != 995 || c.Assigned != 5 {
		t.Fatalf("after the restart: got %+v, want 995 succeeded and 5 assigned", c)
	}
	reconnected := newFakeClient(t, h, "a", succeed)
	reconnected.connect(&wire.Hello{Executing: []*wire.Executions{{Run: "r", Generation: 1, First: []uint32{500}, Count: []uint32{5},
		Attempt: []uint32{1}}}})
	// Repeated results have no effect.
	for range 2 {
		r := &wire.Results{Run: "r", Generation: 1, Node: "a", Session: reconnected.session}
		for p := range uint32(5) {
			addResult(r, execution{"r", 0, 1, 500 + p, 1}, sheaf.OutcomeSucceeded)
		}
		reconnected.out <- &wire.FromClient{Body: &wire.FromClient_Results{Results: r}}
	}
	r := h.awaitStatus(t, "r", sheaf.RunSucceeded)
	for p := range 1000 {
		if row := r.Row(p); row.Attempt != 1 || row.Losses != 0 {
			t.Fatalf("partition %d: got %+v, want attempt 1 without losses", p, row)
		}
	}
	reconnected.await("answers", func() bool {
		return reconnected.verdicts[wire.Verdict_VERDICT_COMMITTED] == 5 && reconnected.verdicts[wire.Verdict_VERDICT_ALREADY] == 5
	})
	if len(reconnected.assigned) != 0 {
		t.Errorf("got assignments %v, want none", reconnected.assigned)
	}
}

func TestSplitAndMerge(t *testing.T) {
	h := startHost(t, tempDir(t), "")
	var order []uint32
	f := newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		order = append(order, w.partition)
		return succeed(w)
	})
	chunks := [][]byte{[]byte("first chunk"), []byte("second chunk")}
	f.runPhase = func(f *fakeClient, w execution) {
		switch w.kind {
		case wire.Kind_KIND_SPLIT:
			putManifest(t, f, w, chunks)
		case wire.Kind_KIND_MERGE:
			if e, err := h.Explain("r", -1); err != nil || !slices.ContainsFunc(e.Summary, explainsLarge) {
				t.Errorf("got explanation %q, %v; want one about large partitions", e.Summary, err)
			}
			mergeAll(t, f, w)
		}
	}
	f.connect(nil)
	h.submit(t, "r", job(func(j *sheaf.Job) {
		j.Count, j.Split = 0, &sheaf.Split{Glob: "/*", BatchSize: 1}
		j.Inputs = []sheaf.Input{{Name: "in", Source: "file:///data", Mount: "/in"}}
		j.Outputs = []sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion}}
	}))
	r := h.awaitStatus(t, "r", sheaf.RunSucceeded)
	f.phases.Wait()
	if r.Counts().Succeeded != 5 || !r.Result.Sealed || r.Manifest.Partitions != 5 {
		t.Errorf("got run %+v, want five partitions and a sealed result", r.Stub())
	}
	f.update(func() {
		if want := []uint32{3, 0, 1, 2, 4}; !slices.Equal(order, want) {
			t.Errorf("got order %v, want %v: the large one first", order, want)
		}
	})
	for p := range 5 {
		if e, err := h.Explain("r", p); err != nil || slices.ContainsFunc(e.Summary, explainsLarge) != (p == 3) {
			t.Errorf("partition %d: got explanation %q, %v; want only partition 3 called large", p, e.Summary, err)
		}
	}
	st, err := f.servers.ReadManifest(t.Context(), &wire.ReadManifestRequest{Run: "r", SplitAttempt: 1, First: 3, Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	c, err := st.Recv()
	if err != nil || string(c.Data) != "second chunk" || c.First != 2 || c.Count != 3 {
		t.Errorf("chunk of partition 3: got %v, %v; want the second chunk", c, err)
	}
	if _, err := st.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("after the chunk: got %v, want EOF", err)
	}
	if spec := f.specs["r"]; spec.SplitAttempt != 1 || spec.Partitions != 5 || len(spec.ManifestDigest) != 32 {
		t.Errorf("spec: got manifest %d with %d partitions, want 1 with 5", spec.SplitAttempt, spec.Partitions)
	}
}

// putManifest uploads a manifest of two chunks, the first with two partitions and the second with three.
func putManifest(t *testing.T, f *fakeClient, w execution, chunks [][]byte) {
	st, err := f.servers.PutManifest(t.Context())
	if err != nil {
		t.Error(err)
		return
	}
	root := sha256.New()
	first := uint32(0)
	for i, data := range chunks {
		sum := sha256.Sum256(data)
		root.Write(sum[:])
		n := uint32(2 + i)
		if err := st.Send(&wire.PutManifestRequest{Body: &wire.PutManifestRequest_Chunk{Chunk: &wire.ManifestChunk{
			Run: string(w.run), SplitAttempt: w.attempt, Sequence: uint32(i), First: first, Count: n, Data: data, Session: f.session,
			Node: f.id,
		}}}); err != nil {
			t.Error(err)
		}
		first += n
		if a, err := st.Recv(); err != nil || a.Contiguous != uint32(i+1) {
			t.Errorf("chunk %d: got %v, %v; want it stored", i, a, err)
			return
		}
	}
	stale := &wire.ManifestSeal{Run: string(w.run), SplitAttempt: w.attempt + 1, Session: f.session, Node: f.id}
	seal := &wire.ManifestSeal{Run: string(w.run), SplitAttempt: w.attempt, Chunks: 2, Partitions: first, Root: root.Sum(nil),
		Session: f.session, Node: f.id, Largest: []uint32{3}}
	if err := st.Send(&wire.PutManifestRequest{Body: &wire.PutManifestRequest_Seal{Seal: seal}}); err != nil {
		t.Error(err)
	}
	if a, err := st.Recv(); err != nil || !a.Sealed {
		t.Errorf("seal: got %v, %v; want it sealed", a, err)
	}
	if err := st.Send(&wire.PutManifestRequest{Body: &wire.PutManifestRequest_Seal{Seal: stale}}); err != nil {
		t.Error(err)
	}
	if _, err := st.Recv(); status.Code(err) != codes.Aborted {
		t.Errorf("the seal of an attempt that was never placed: got %v, want Aborted", err)
	}
}

func explainsLarge(reason string) bool {
	return strings.Contains(reason, "much larger than the others")
}

// mergeAll reads the outputs to merge, and seals the result.
func mergeAll(t *testing.T, f *fakeClient, w execution) {
	read := func(attempt uint32) (n int, err error) {
		st, err := f.servers.ReadOutputs(t.Context(),
			&wire.ReadOutputsRequest{Run: string(w.run), Generation: w.generation, MergeAttempt: attempt, Node: f.id})
		if err != nil {
			return 0, err
		}
		for {
			o, err := st.Recv()
			if errors.Is(err, io.EOF) {
				return n, nil
			}
			if err != nil {
				return n, err
			}
			for i, p := range o.Partition {
				if int(p) != n || o.Digest[32*i] != byte(p) || o.Nodes[o.Node[i]] != f.id || o.Attempt[i] != 1 {
					t.Errorf("output %d: got %+v, want attempt 1 of the next partition on this node", i, o)
				}
				n++
			}
		}
	}
	if n, err := read(w.attempt); n != 5 || err != nil {
		t.Errorf("got %d outputs, %v; want 5", n, err)
	}
	if _, err := read(w.attempt + 1); status.Code(err) != codes.Aborted {
		t.Errorf("read for a merge attempt that is not valid: got %v, want Aborted", err)
	}
	sum := sha256.Sum256([]byte("merged"))
	resp, err := f.servers.SealResult(t.Context(), &wire.SealResultRequest{Run: string(w.run), Generation: w.generation,
		MergeAttempt: w.attempt, Digest: sum[:], Node: f.id, Session: f.session})
	if err != nil || resp.Verdict != wire.Verdict_VERDICT_COMMITTED {
		t.Errorf("seal: got %v, %v; want it committed", resp, err)
	}
}

func TestExplainNamesMissingRequirements(t *testing.T) {
	h := startHost(t, "", "")
	h.submit(t, "r", job(func(j *sheaf.Job) { j.Task.Driver = "containerd" }))
	summary := func() string {
		e, err := h.Explain("r", -1)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(e.Summary, "; ")
	}
	if got := summary(); !strings.Contains(got, "no node yet") {
		t.Errorf("without nodes: got %q, want that named", got)
	}
	f := newFakeClient(t, h, "a", succeed).connect(nil)
	f.await("its lease", func() bool { return true })
	if got := summary(); !strings.Contains(got, `no driver "containerd"`) {
		t.Errorf("without the driver: got %q, want it named", got)
	}
	if p := h.Progress("r"); len(p.Waiting) != 1 {
		t.Errorf("got wait reasons %q, want one", p.Waiting)
	}
	published := h.DryRun(job(func(j *sheaf.Job) { j.Publish = &sheaf.Publish{To: "s3://bucket/results/"} }))
	if published.Placeable() || len(published.Reasons) != 1 || published.Reasons[0].Code != "no_place" ||
		!strings.Contains(published.Text(), "may not write to s3://bucket/results/") {
		t.Errorf("job that no node may publish: got %+v, want one reason about the destination", published)
	}
	o := h.DryRun(job(func(j *sheaf.Job) { j.Task.Resources.CPU = 9999 }))
	if o.Feasible != 0 || len(o.Reasons) != 1 || o.Reasons[0].Code != scheduler.CPU {
		t.Errorf("got %+v, want one reason about CPU", o)
	}
	if _, err := h.Explain("nope", -1); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("explain a run that is not there: got %v, want NotFound", err)
	}
}

func TestSessionsAreIsolated(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", func(execution) sheaf.Outcome { return 0 }).connect(nil)
	h.submit(t, "r", job(count(2)))
	f.await("work", func() bool { return len(f.assigned) == 2 })

	// Another node reports a result for a's partition: its stream ends, and nothing is committed.
	conn, err := wire.Dialer{}.Server(h.address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := wire.NewServersClient(conn)
	resp, err := c.Register(t.Context(), &wire.RegisterRequest{NodeJson: bareNode("thief", ""), BootId: "b"})
	if err != nil {
		t.Fatal(err)
	}
	st, err := c.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	send := func(m *wire.FromClient) {
		if err := st.Send(m); err != nil {
			t.Fatal(err)
		}
	}
	send(&wire.FromClient{Body: &wire.FromClient_Hello{Hello: &wire.Hello{Node: "thief", Session: resp.Session, BootId: "b"}}})
	r := &wire.Results{Run: "r", Generation: 1, Node: "a", Session: f.session}
	addResult(r, execution{"r", 0, 1, 0, 1}, sheaf.OutcomeSucceeded)
	send(&wire.FromClient{Body: &wire.FromClient_Results{Results: r}})
	for err == nil {
		_, err = st.Recv()
	}
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("results in another's name: got %v, want PermissionDenied", err)
	}
	if c := h.Snapshot().Run("r").Counts(); c.Succeeded != 0 {
		t.Errorf("got counts %+v, want nothing committed", c)
	}
	for _, m := range []*wire.RegisterRequest{
		{NodeJson: []byte(`{"id":"x","region":"elsewhere"}`)},
		{NodeJson: []byte(`{"id":"x","region":"test"}`), ClusterId: "another"},
	} {
		if _, err := c.Register(t.Context(), m); status.Code(err) != codes.PermissionDenied {
			t.Errorf("registered %s: got %v, want PermissionDenied", m, err)
		}
	}
	if _, err := c.Register(t.Context(),
		&wire.RegisterRequest{NodeJson: []byte(`{"id":"../x"}`)}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("registered a node of no name: got %v, want InvalidArgument", err)
	}
}

func TestNodeLostMovesItsWork(t *testing.T) {
	t.Parallel() // waits for a lease to expire
	h := startHost(t, "", "", func(c *server.Config) { c.Heartbeat = server.Heartbeat{} })
	dead := newFakeClient(t, h, "dead", func(execution) sheaf.Outcome { return 0 }).connect(nil)
	h.submit(t, "r", job(count(6)))
	dead.await("work", func() bool { return len(dead.assigned) == 6 })
	start := time.Now()
	dead.disconnect()
	newFakeClient(t, h, "alive", succeed).connect(nil)
	r := h.awaitStatus(t, "r", sheaf.RunSucceeded)
	t.Logf("moved after %v", time.Since(start).Round(time.Millisecond))
	for p := range 6 {
		if row := r.Row(p); row.Losses != 1 || row.Attempt != 2 {
			t.Errorf("partition %d: got %+v, want attempt 2 after one loss", p, row)
		}
	}
}
