package serve_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/serve"
	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLongManifests: a manifest of 70,000 files does not fit into one message. It is sent in pieces to
// callers that can join them.
func TestLongManifests(t *testing.T) {
	st, err := store.Open(t.TempDir(), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	run, err := st.Run("r")
	if err != nil {
		t.Fatal(err)
	}
	var m output.Manifest
	for i := range 8 << 10 {
		m.Files = append(m.Files, sheaf.File{Output: "out", Path: fmt.Sprintf("%08d%s", i, strings.Repeat("x", 1<<10))})
	}
	long := m.Encode()
	if len(long) <= wire.MaxMessage {
		t.Fatalf("got a manifest of %d bytes, want more than one message holds", len(long))
	}
	short := output.Manifest{Files: m.Files[:1]}.Encode()
	for i, manifest := range [][]byte{short, long, long, short} {
		logs, err := run.Logs(store.Key{Partition: i, Attempt: 1})
		if err == nil && i != 1 {
			_, out := logs.Write(false, []byte("printed"))
			_, stderr := logs.Write(true, []byte("said"))
			err = errors.Join(out, stderr)
		}
		if err == nil {
			err = run.Append(store.Record{Partition: i, Attempt: 1, Outcome: sheaf.OutcomeSucceeded, ExitCode: int32(i),
				Started: time.UnixMilli(1), Manifest: manifest, Digest: sha256.Sum256(manifest)}, logs)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := st.Sync(); err != nil {
		t.Fatal(err)
	}
	node := serveStore(t, st)
	request := func(first, count uint32) *wire.ReadRecordsRequest {
		return &wire.ReadRecordsRequest{Run: "r", First: []uint32{first}, Count: []uint32{count}, Attempt: []uint32{1}, Logs: true}
	}

	recv, err := wire.Records(t.Context(), node, request(0, 4), wire.MaxManifest)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range [][]byte{short, long, long, short} {
		rec, err := recv()
		if err != nil {
			t.Fatal(err)
		}
		if rec.Partition != uint32(i) || rec.ExitCode != int32(i) || rec.StartedMs != 1 || !bytes.Equal(rec.ManifestJson, want) {
			t.Errorf("partition %d: got the record of %d with %d bytes of manifest, want its own", i, rec.Partition, len(rec.ManifestJson))
		}
		out, stderr := rec.Stdout, rec.Stderr
		for rec.More {
			if rec, err = recv(); err != nil {
				t.Fatal(err)
			}
			out, stderr = append(out, rec.Stdout...), append(stderr, rec.Stderr...)
		}
		if i != 1 && (string(out) != "printed" || string(stderr) != "said") {
			t.Errorf("partition %d: got logs %q and %q, want both", i, out, stderr)
		}
	}
	if _, err := recv(); !errors.Is(err, io.EOF) {
		t.Errorf("after the last record: got %v, want EOF", err)
	}

	if recv, err = wire.Records(t.Context(), node, request(1, 1), len(long)-1); err == nil {
		_, err = recv()
	}
	if sheaf.ClassOf(err) != sheaf.TooLarge {
		t.Errorf("a manifest over the limit: got %v, want too large", err)
	}

	// An agent of an earlier version asks for whole manifests.
	if err := drain(node.ReadRecords(t.Context(), request(0, 1))); err != nil {
		t.Errorf("a short manifest for an earlier version: got %v, want no error", err)
	}
	if err := drain(node.ReadRecords(t.Context(), request(1, 1))); status.Code(err) != codes.OutOfRange {
		t.Errorf("a long manifest for an earlier version: got %v, want OutOfRange", err)
	}
}

// serveStore serves a store as a node does, in plain text.
func serveStore(t *testing.T, st *store.Store, changes ...func(*serve.Source)) wire.NodesClient {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	mux := wire.NewMux(l)
	muxed := make(chan error, 1)
	go func() { muxed <- mux.Run(ctx) }()
	nodes := &serve.Nodes{}
	source := serve.Source{
		Store: st, Keys: &datatoken.Keys{},
		Follow:              func(context.Context, sheaf.RunID, uint32, uint32) bool { return false },
		ReportMissing:       func(sheaf.RunID, int, uint32, string) {},
		ReportMissingResult: func(sheaf.RunID, uint32, []byte) {},
	}
	for _, change := range changes {
		change(&source)
	}
	source.Files = &stored.Files{Run: st.Run, Report: source.ReportMissing}
	nodes.Open(source)
	g := grpc.NewServer(wire.ServerOptions()...)
	wire.RegisterNodesServer(g, nodes)
	done := make(chan error, 1)
	go func() { done <- g.Serve(mux.GRPC()) }()
	conn, err := wire.Dialer{}.Node(mux.Addr().String(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		conn.Close()
		nodes.Close()
		g.Stop()
		<-done
		cancel()
		<-muxed
	})
	return wire.NewNodesClient(conn)
}
