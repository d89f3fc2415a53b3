package merge

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"log/slog"
	"testing"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// reuseServers are servers that know one output of run "r", of partition 0. They report that its merge would produce the
// same result as the sealed one of run "before".
type reuseServers struct {
	fakeServers
	before *wire.Outputs
	sealed *wire.SealResultRequest
}

func (k *reuseServers) ReadOutputs(ctx context.Context, req *wire.ReadOutputsRequest,
	opts ...grpc.CallOption) (grpc.ServerStreamingClient[wire.Outputs], error) {
	st, err := k.fakeServers.ReadOutputs(ctx, req, opts...)
	r := st.(*fakeStream[wire.Outputs])
	r.pending = append([]*wire.Outputs{k.before}, r.pending...)
	return r, err
}

func (k *reuseServers) SealResult(_ context.Context, req *wire.SealResultRequest, _ ...grpc.CallOption) (*wire.SealResultResponse, error) {
	k.sealed = req
	return &wire.SealResultResponse{Verdict: wire.Verdict_VERDICT_COMMITTED}, nil
}

// ReadResult returns the merged manifest of the other node.
func (k *fakeNode) ReadResult(context.Context, *wire.ReadResultRequest,
	...grpc.CallOption) (grpc.ServerStreamingClient[wire.ResultPiece], error) {
	half := len(k.merged) / 2
	return &fakeStream[wire.ResultPiece]{pending: []*wire.ResultPiece{{Data: k.merged[:half]}, {Data: k.merged[half:]}}}, nil
}

// TestUnchangedResultIsReused: the merged manifest of an earlier run is reused, whichever node has it.
// If it is missing or corrupt, the outputs are merged.
func TestUnchangedResultIsReused(t *testing.T) {
	merged := []byte(`{"output":"out","path":"as it was merged before"}` + "\n")
	digest := sha256.Sum256(merged)
	for name, c := range map[string]struct {
		node   string // the node that has it according to the servers
		local  []byte // the local copy; nil for none
		remote []byte // the other node's copy
		reused bool
		header int
	}{
		"here":                {node: "here", local: merged, reused: true},
		"elsewhere":           {node: "other", remote: merged, reused: true},
		"with a header":       {node: "here", local: merged, header: 1},
		"gone here":           {node: "here"},
		"corrupt here":        {node: "here", local: []byte("corrupt")},
		"corrupt elsewhere":   {node: "other", remote: []byte("corrupt")},
		"truncated elsewhere": {node: "other", remote: merged[:10]},
		"no earlier run":      {},
	} {
		s, err := store.Open(t.TempDir(), store.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		before, err := s.Run("before")
		if err != nil {
			t.Fatal(err)
		}
		if c.local != nil {
			put(t, before, 3, c.local)
		}
		merging, err := s.Run("r")
		if err != nil {
			t.Fatal(err)
		}
		put(t, merging, 2, []byte("left by an earlier start of the client"))
		manifest := oneFile()
		servers := &reuseServers{fakeServers: fakeServers{node: "other", digest: output.Digest(manifest)}, before: &wire.Outputs{
			Unchanged: "before", SealedNode: c.node, SealedAttempt: 3, SealedDigest: digest[:], Files: 7, Bytes: 70,
		}}
		if c.node == "" {
			servers.before = &wire.Outputs{}
		}
		m := &Merge{
			Run: "r", Generation: 1, Attempt: 2, Node: "here", Store: merging, Stores: s.Run, Dir: t.TempDir(),
			Logger: slog.New(slog.DiscardHandler),
			Job: &sheaf.Job{Reuse: true,
				Outputs: []sheaf.Output{{Name: "out", Path: "/out"}, {Name: "t", Path: "/t", Header: c.header}}},
			Leader: func(context.Context) (wire.ServersClient, uint64, error) { return servers, 1, nil },
			Peer: func(sheaf.NodeID) (wire.NodesClient, func(), error) {
				return &fakeNode{manifest: manifest, merged: c.remote}, func() {}, nil
			},
		}
		if err := m.Do(t.Context()); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		f, err := merging.OpenMerged(2)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		got, err := io.ReadAll(f)
		f.Close()
		sum := sha256.Sum256(got)
		if err != nil || !bytes.Equal(servers.sealed.GetDigest(), sum[:]) || bytes.Equal(got, merged) != c.reused ||
			!c.reused && servers.sealed.GetFiles() != 1 || c.reused && servers.sealed.GetBytes() != 70 {
			t.Errorf("%s: got manifest %q, seal %v, error %v; want a matching seal, and reuse only of a valid manifest",
				name, got, servers.sealed, err)
		}
	}
}

// put stores a merged manifest.
func put(t *testing.T, run *store.Run, attempt uint32, data []byte) {
	t.Helper()
	w, err := run.CreateMerged(attempt)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := w.Commit(); err != nil {
		t.Fatal(err)
	}
}
