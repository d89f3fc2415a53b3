package serve_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/serve"
	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// newTestStore returns a store with a file of attempt 7 at partition 3 of run r, and a merged result.
func newTestStore(t *testing.T) *store.Store {
	t.Helper()
	st, err := store.Open(t.TempDir(), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	r, err := st.Run("r")
	if err != nil {
		t.Fatal(err)
	}
	dirs, err := r.OutputDirs(store.Key{Partition: 3, Attempt: 7}, []string{"out"})
	if err != nil {
		t.Fatal(err)
	}
	merged, err := r.CreateMerged(1)
	if err != nil {
		t.Fatal(err)
	}
	_, err = merged.Write([]byte("{}\n"))
	for _, err := range []error{
		err, merged.Commit(), os.WriteFile(filepath.Join(dirs[0].Host, "f"), []byte("mine"), 0o600),
		r.Append(store.Record{Partition: 3, Attempt: 7, Generation: 1, Outcome: sheaf.OutcomeSucceeded, Started: time.UnixMilli(1)}, nil),
		st.Sync(),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return st
}

// drain reads a stream to its end.
func drain[T any](s grpc.ServerStreamingClient[T], err error) error {
	for err == nil {
		_, err = s.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// TestTokens: another client needs a token that was made for this read and for this client. Calls without
// tokens are for servers only.
func TestTokens(t *testing.T) {
	const now = 1_700_000_000_000
	ca := pkitest.New(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	mux := wire.NewTLSMux(l, ca.Keys(pki.Client, "eu", "here"), func(net.Addr, error) {})
	ctx, cancel := context.WithCancel(context.Background())
	muxed := make(chan error, 1)
	go func() { muxed <- mux.Run(ctx) }()
	var nodes serve.Nodes
	g := grpc.NewServer(wire.ServerOptions()...)
	wire.RegisterNodesServer(g, &nodes)
	served := make(chan error, 1)
	go func() { served <- g.Serve(mux.GRPC()) }()
	t.Cleanup(func() { g.Stop(); <-served; cancel(); <-muxed })

	signer, foreignSigner := datatoken.NewSigner(), datatoken.NewSigner()
	var keys datatoken.Keys
	keys.Add(signer.Public(), now)
	st := newTestStore(t)
	nodes.Open(serve.Source{
		Store: st, Keys: &keys, Files: &stored.Files{Run: st.Run, Report: func(sheaf.RunID, int, uint32, string) {}},
		Follow:              func(context.Context, sheaf.RunID, uint32, uint32) bool { return false },
		ReportMissing:       func(sheaf.RunID, int, uint32, string) {},
		ReportMissingResult: func(sheaf.RunID, uint32, []byte) {},
	})
	defer nodes.Close()

	claims := func(change func(*wire.DataClaims)) *wire.DataClaims {
		c := &wire.DataClaims{Run: "r", Holder: "id", HolderName: "reader", ExpiresMs: now + datatoken.Lifetime.Milliseconds(),
			Outputs: &wire.Executions{First: []uint32{3}, Count: []uint32{1}, Attempt: []uint32{7}}}
		if change != nil {
			change(c)
		}
		return c
	}
	good := signer.Sign(claims(nil))
	tampered := append([]byte(nil), good...)
	tampered[len(tampered)-1] ^= 1
	dial := func(role pki.Role, name string) wire.NodesClient {
		conn, err := wire.Dialer{Keys: ca.Keys(role, "eu", name)}.Node(mux.Addr().String(), "")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return wire.NewNodesClient(conn)
	}
	reader, thief, server := dial(pki.Client, "reader"), dial(pki.Client, "thief"), dial(pki.Server, "s1")
	calls := map[string]func(context.Context, wire.NodesClient) error{
		"records": func(ctx context.Context, c wire.NodesClient) error {
			return drain(c.ReadRecords(ctx,
				&wire.ReadRecordsRequest{Run: "r", First: []uint32{3}, Count: []uint32{1}, Attempt: []uint32{7}}))
		},
		"file": func(ctx context.Context, c wire.NodesClient) error {
			return drain(c.ReadFile(ctx, &wire.ReadFileRequest{Run: "r", Partition: 3, Attempt: 7, Output: "out", Path: []byte("f")}))
		},
		"result": func(ctx context.Context, c wire.NodesClient) error {
			return drain(c.ReadResult(ctx, &wire.ReadResultRequest{Run: "r", MergeAttempt: 1}))
		},
	}
	for _, c := range []struct {
		what  string
		who   wire.NodesClient
		token []byte
		want  codes.Code
	}{
		{"a server", server, nil, codes.OK},
		{"its token", reader, good, codes.OK},
		{"no token", reader, nil, codes.PermissionDenied},
		{"no token at all", thief, nil, codes.PermissionDenied},
		{"another's token", thief, good, codes.PermissionDenied},
		{"a token with a bit changed", reader, tampered, codes.Unavailable},
		{"half a token", reader, good[:len(good)/2], codes.PermissionDenied},
		{"a foreign signature", reader, foreignSigner.Sign(claims(nil)), codes.Unavailable},
		{"an expired token", reader, signer.Sign(claims(func(c *wire.DataClaims) { c.ExpiresMs = now - 1 })), codes.PermissionDenied},
		{"a token of another run", reader, signer.Sign(claims(func(c *wire.DataClaims) { c.Run = "s" })), codes.PermissionDenied},
	} {
		for name, call := range calls {
			err := call(datatoken.NewContext(t.Context(), c.token), c.who)
			if status.Code(err) != c.want {
				t.Errorf("%s with %s: got %v, want %v", name, c.what, err, c.want)
			}
		}
	}

	tokenCtx := datatoken.NewContext(t.Context(), good)
	for desc, err := range map[string]error{
		"another partition's file": drain(reader.ReadFile(tokenCtx,
			&wire.ReadFileRequest{Run: "r", Partition: 4, Attempt: 7, Output: "out", Path: []byte("f")})),
		"another attempt's file": drain(reader.ReadFile(tokenCtx,
			&wire.ReadFileRequest{Run: "r", Partition: 3, Attempt: 8, Output: "out", Path: []byte("f")})),
		"the last partition there is": drain(reader.ReadFile(tokenCtx,
			&wire.ReadFileRequest{Run: "r", Partition: 1<<32 - 1, Attempt: 7, Output: "out", Path: []byte("f")})),
		"more records": drain(reader.ReadRecords(tokenCtx,
			&wire.ReadRecordsRequest{Run: "r", First: []uint32{3}, Count: []uint32{2}, Attempt: []uint32{7}})),
		"records beyond all": drain(reader.ReadRecords(tokenCtx,
			&wire.ReadRecordsRequest{Run: "r", First: []uint32{1<<32 - 2}, Count: []uint32{2}, Attempt: []uint32{7}})),
		"a log":                        drain(reader.ReadLog(tokenCtx, &wire.ReadLogRequest{Run: "r", Partition: 3})),
		"a preview of any job's input": drain(reader.Preview(tokenCtx, &wire.PreviewRequest{JobJson: []byte("{}")})),
	} {
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s: got %v, want a denial", desc, err)
		}
	}
	if err := drain(reader.ReadRecords(tokenCtx, &wire.ReadRecordsRequest{Run: "r", First: []uint32{3, 4}, Count: []uint32{1},
		Attempt: []uint32{7}})); status.Code(err) != codes.InvalidArgument {
		t.Errorf("columns of different lengths: got %v, want InvalidArgument", err)
	}
}
