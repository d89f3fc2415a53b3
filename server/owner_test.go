package server_test

import (
	"fmt"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// A valid certificate allows a client to act only for the node that it names: the client cannot commit results of
// another node's executions in any way.
func TestCertificateIsBoundToItsNode(t *testing.T) {
	ca := pkitest.New(t)
	h := startHostAs(t, ca.Keys(pki.Server, "test", "s1"), "", "")
	f := newFakeClient(t, h, "a", func(execution) sheaf.Outcome { return 0 })
	f.keys = ca.Keys(pki.Client, "test", "a")
	f.connect(nil)
	h.submit(t, "r", job(count(2)))
	f.await("work", func() bool { return len(f.assigned) == 2 })

	conn, err := wire.Dialer{Keys: ca.Keys(pki.Client, "test", "thief")}.Server(h.address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := wire.NewServersClient(conn)
	wantDenied := func(name string, err error) {
		t.Helper()
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: got %v, want PermissionDenied", name, err)
		}
	}
	register := func(id, name string) (*wire.RegisterResponse, error) {
		return c.Register(t.Context(), &wire.RegisterRequest{NodeJson: bareNode(id, name), BootId: "b"})
	}
	// hello opens a session and returns the first response. With a result, it returns the error that ends the stream.
	hello := func(node string, session uint64, result *wire.Results) error {
		st, err := c.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := st.Send(&wire.FromClient{Body: &wire.FromClient_Hello{Hello: &wire.Hello{Node: node, Session: session,
			BootId: "b"}}}); err != nil {
			t.Fatal(err)
		}
		if result != nil {
			if err := st.Send(&wire.FromClient{Body: &wire.FromClient_Results{Results: result}}); err != nil {
				t.Fatal(err)
			}
		}
		for {
			if _, err := st.Recv(); err != nil {
				return err
			}
		}
	}
	put := func(m *wire.PutManifestRequest) error {
		st, err := c.PutManifest(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := st.Send(m); err != nil {
			t.Fatal(err)
		}
		_, err = st.Recv()
		return err
	}

	_, err = register("a", "a")
	wantDenied("register the node in its own name", err)
	_, err = register("a", "thief")
	wantDenied("hijack the node under one's own name", err)
	_, err = register("t", "a")
	wantDenied("register another node under its name", err)
	wantDenied("say hello for it", hello("a", f.session, nil))
	wantDenied("say hello for a node that is not registered", hello("nobody", 1, nil))

	own, err := register("thief", "thief")
	if err != nil {
		t.Fatalf("register under one's own name: %v", err)
	}
	done := &wire.Results{Run: "r", Generation: 1, Node: "a", Session: f.session}
	addResult(done, execution{"r", 0, 1, 0, 1}, sheaf.OutcomeSucceeded)
	wantDenied("report its results in one's own session", hello("thief", own.Session, done))
	wantDenied("put a chunk of its manifest",
		put(&wire.PutManifestRequest{Body: &wire.PutManifestRequest_Chunk{Chunk: &wire.ManifestChunk{Run: "r", Node: "a",
			Session: f.session, SplitAttempt: 1}}}))
	wantDenied("seal its manifest",
		put(&wire.PutManifestRequest{Body: &wire.PutManifestRequest_Seal{Seal: &wire.ManifestSeal{Run: "r", Node: "a", Session: f.session,
			SplitAttempt: 1}}}))
	_, err = c.SealResult(t.Context(),
		&wire.SealResultRequest{Run: "r", Generation: 1, MergeAttempt: 1, Node: "a", Session: f.session, Digest: make([]byte, 32)})
	wantDenied("seal its result", err)

	if c := h.Snapshot().Run("r").Counts(); c.Succeeded != 0 {
		t.Errorf("got counts %+v, want nothing committed", c)
	}
	if n := h.Snapshot().Node("a"); n.Session != f.session || n.Name != "a" {
		t.Errorf("got node %+v, want it unchanged", n)
	}
	// The node's own certificate is accepted.
	mine := &wire.Results{Run: "r", Generation: 1, Node: "a", Session: f.session}
	addResult(mine, execution{"r", 0, 1, 0, 1}, sheaf.OutcomeSucceeded)
	f.out <- &wire.FromClient{Body: &wire.FromClient_Results{Results: mine}}
	h.awaitRun(t, "r", "its own result is committed", func(r *state.Run) bool { return r.Counts().Succeeded == 1 })
}

// Only the nodes that work on a run may read its job and its outputs: the list of outputs comes with a token to read
// them all.
func TestOnlyWorkersReadARun(t *testing.T) {
	ca := pkitest.New(t)
	h := startHostAs(t, ca.Keys(pki.Server, "test", "s1"), "", "")
	conn, err := wire.Dialer{Keys: ca.Keys(pki.Client, "test", "thief")}.Server(h.address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	thief := wire.NewServersClient(conn)
	tried := 0
	outputs := func(name, node string, attempt uint32) {
		st, err := thief.ReadOutputs(t.Context(), &wire.ReadOutputsRequest{Run: "r", Generation: 1, MergeAttempt: attempt, Node: node})
		if err == nil {
			_, err = st.Recv()
		}
		if tried++; status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: got %v, want PermissionDenied", name, err)
		}
	}
	manifest := func(name, run string) {
		st, err := thief.ReadManifest(t.Context(), &wire.ReadManifestRequest{Run: run, SplitAttempt: 1, First: 0, Count: 1})
		if err == nil {
			_, err = st.Recv()
		}
		if tried++; status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: got %v, want PermissionDenied", name, err)
		}
	}
	outputs("outputs, before it is registered", "thief", 1)
	if _, err := thief.Register(t.Context(), &wire.RegisterRequest{NodeJson: bareNode("thief", "thief"), BootId: "b"}); err != nil {
		t.Fatal(err)
	}

	result := func(name string, client wire.ServersClient, node string, grant []byte, want codes.Code) {
		st, err := client.ReadOutputs(datatoken.NewContext(t.Context(), grant),
			&wire.ReadOutputsRequest{Run: "r", Result: true, Node: node})
		if err == nil {
			var out *wire.Outputs
			if out, err = st.Recv(); err == nil && (out.SealedNode != "a" || len(out.SealedDigest) != 32 || len(out.Token) == 0) {
				t.Errorf("%s: got %v, want the sealed result of node a with a token", name, out)
			}
		}
		if tried++; status.Code(err) != want {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
	grant := func(node sheaf.NodeID, run sheaf.RunID) []byte {
		token, err := h.Grant(node, run)
		if err != nil {
			t.Error(err)
		}
		return token
	}

	f := newFakeClient(t, h, "a", succeed)
	f.keys = ca.Keys(pki.Client, "test", "a")
	f.runPhase = func(f *fakeClient, w execution) {
		switch w.kind {
		case wire.Kind_KIND_SPLIT:
			if w.run == "reader" {
				result("the result, by the node that splits a run that reads it", f.servers, "a", nil, codes.OK)
				result("the result, by another node", thief, "thief", nil, codes.PermissionDenied)
			}
			putManifest(t, f, w, [][]byte{[]byte("first chunk"), []byte("second chunk")})
		case wire.Kind_KIND_MERGE:
			st, err := f.servers.ReadManifest(t.Context(), &wire.ReadManifestRequest{Run: "r", SplitAttempt: 1, First: 3, Count: 1})
			if err == nil {
				_, err = st.Recv()
			}
			if err != nil {
				t.Errorf("manifest for a node that works on the run: got %v, want no error", err)
			}
			outputs("outputs while another merges", "thief", w.attempt)
			outputs("outputs in another's name", "a", w.attempt)
			outputs("outputs in nobody's name", "", w.attempt)
			outputs("outputs without a merge", "thief", 0)
			manifest("the manifest of a run that another works on", "r")
			manifest("the manifest of a missing run", "nowhere")
			mergeAll(t, f, w) // as the node that runs the merge
		}
	}
	f.connect(nil)
	h.submit(t, "r", job(func(j *sheaf.Job) {
		j.Copies = 1 // the other node has no session, and so takes no copy
		j.Count, j.Split = 0, &sheaf.Split{Glob: "/*", BatchSize: 1}
		j.Inputs = []sheaf.Input{{Name: "in", Source: "file:///data", Mount: "/in"}}
		j.Outputs = []sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion}}
	}))
	h.awaitStatus(t, "r", sheaf.RunSucceeded)
	f.phases.Wait()
	result("the result, which nobody reads", f.servers, "a", nil, codes.PermissionDenied)
	result("the result with a grant", thief, "thief", grant("thief", "r"), codes.OK)
	result("the result with another's grant", thief, "thief", grant("a", "r"), codes.PermissionDenied)
	result("the result with a grant for another run", thief, "thief", grant("thief", "other"), codes.PermissionDenied)
	h.submit(t, "reader", job(func(j *sheaf.Job) {
		j.Count, j.Split = 0, &sheaf.Split{Glob: "/*", BatchSize: 1}
		j.Copies, j.Inputs = 1, []sheaf.Input{{Name: "in", Source: "job://r/out", Mount: "/in"}}
	}))
	h.awaitStatus(t, "reader", sheaf.RunSucceeded)
	f.phases.Wait()
	result("the result, after its reader has ended", f.servers, "a", nil, codes.PermissionDenied)
	if tried != 14 {
		t.Errorf("got %d checks, want 14", tried)
	}
}

// Two nodes that register the same ID concurrently cannot both get it.
func TestOneIDHasOneName(t *testing.T) {
	ca := pkitest.New(t)
	h := startHostAs(t, ca.Keys(pki.Server, "test", "s1"), "", "")
	const callers = 8
	var all sync.WaitGroup
	won := make([]bool, callers)
	for i := range callers {
		name := fmt.Sprintf("n%d", i)
		conn, err := wire.Dialer{Keys: ca.Keys(pki.Client, "test", name)}.Server(h.address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		all.Go(func() {
			_, err := wire.NewServersClient(conn).Register(t.Context(),
				&wire.RegisterRequest{NodeJson: bareNode("same", name), BootId: "b"})
			won[i] = err == nil
			if err != nil && status.Code(err) != codes.PermissionDenied {
				t.Errorf("%s: got %v, want PermissionDenied", name, err)
			}
		})
	}
	all.Wait()
	name := h.Snapshot().Node("same").Name
	for i, w := range won {
		if w != (name == fmt.Sprintf("n%d", i)) {
			t.Errorf("got node name %s, and n%d registered: %v; want only the node's owner registered", name, i, w)
		}
	}
}
