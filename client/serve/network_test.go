package serve_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/serve"
	"github.com/sheaf-run/agent/client/swarm"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// holder is a node with TLS that has the file of newTestStore. Namespace a may write to its bucket.
type holder struct {
	signer         *datatoken.Signer
	bucket         *s3mem.Backend
	peer           swarm.Peer
	reader, server wire.NodesClient
}

func startHolder(t *testing.T) *holder {
	h := &holder{signer: datatoken.NewSigner(), bucket: s3mem.New()}
	must(t, h.bucket.CreateBucket("out"))
	_, err := h.bucket.PutObject("out", "r/1/.probe/id", map[string]string{"Last-Modified": "Mon, 01 Jan 2024 00:00:00 GMT"},
		strings.NewReader("probe"), 5, nil)
	must(t, err)
	service := httptest.NewServer(gofakes3.New(h.bucket).Server())
	t.Cleanup(service.Close)
	destinations := publish.Config{PerNamespace: func(namespace string) publish.Config {
		return publish.Config{Buckets: []s3.Bucket{{Pattern: "out", Endpoint: service.URL, Region: "us-east-1", PathStyle: true,
			Credentials: credentials.NewStaticV4("key", "secret", ""), Writable: namespace == "a"}}}
	}}
	ca, keys, nodes, g := pkitest.New(t), &datatoken.Keys{}, &serve.Nodes{}, grpc.NewServer(wire.ServerOptions()...)
	keys.Add(h.signer.Public(), 0)
	nodes.Open(serve.Source{Store: newTestStore(t), Keys: keys, Swarm: &h.peer, Destinations: destinations})
	wire.RegisterNodesServer(g, nodes)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	mux := wire.NewTLSMux(l, ca.Keys(pki.Client, "eu", "here"), func(net.Addr, error) {})
	var serving sync.WaitGroup
	serving.Go(func() { mux.Run(t.Context()) })
	serving.Go(func() { g.Serve(mux.GRPC()) })
	t.Cleanup(func() { g.Stop(); nodes.Close(); serving.Wait() })
	dial := func(role pki.Role, name string) wire.NodesClient {
		conn, err := wire.Dialer{Keys: ca.Keys(role, "eu", name)}.Node(mux.Addr().String(), "")
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		return wire.NewNodesClient(conn)
	}
	h.reader, h.server = dial(pki.Client, "reader"), dial(pki.Server, "s1")
	return h
}

// call has valid arguments for Publish, Swarm and ReadShared, until a test changes one.
type call struct {
	ctx              context.Context
	client           wire.NodesClient
	signer           *datatoken.Signer // nil for no token
	token, fileToken *wire.DataClaims
	put              *wire.PublishRequest
	file             *wire.SwarmFile
	read             *wire.ReadSharedRequest
}

func (h *holder) newCall(t *testing.T, change func(*call)) *call {
	c := &call{
		ctx: t.Context(), client: h.reader, signer: h.signer,
		token: &wire.DataClaims{Run: "r", HolderName: "reader", ExpiresMs: 1e9, Namespace: "a", PublishTo: "s3://out", MergeAttempt: 1},
		put: &wire.PublishRequest{
			Probe: "probe", Object: "r/1/outputs/f", Size: 4, Sha256: fmt.Sprintf("%x", sha256.Sum256([]byte("mine"))),
			File: &wire.ReadFileRequest{Run: "r", Partition: 3, Attempt: 7, Output: "out", Path: []byte("f")},
		},
		fileToken: &wire.DataClaims{Run: "r", HolderName: "reader", ExpiresMs: 1e9, Namespace: "a"},
		file:      &wire.SwarmFile{Run: "r", Key: make([]byte, sha256.Size), Blocks: 1},
		read:      &wire.ReadSharedRequest{Key: make([]byte, sha256.Size), Length: 2},
	}
	change(c)
	if c.signer != nil {
		c.ctx = datatoken.NewContext(c.ctx, c.signer.Sign(c.token))
	}
	c.put.Token = h.signer.Sign(c.fileToken)
	return c
}

func (c *call) publish() error {
	stream, err := c.client.Publish(c.ctx)
	if err == nil {
		stream.Send(&wire.PublishRequest{Probe: c.put.Probe})
		stream.Send(c.put)
		stream.CloseSend()
	}
	return drain[wire.PublishReply](stream, err)
}

func (c *call) swarm() error {
	stream, err := c.client.Swarm(c.ctx)
	if err == nil {
		stream.Send(&wire.SwarmRequest{Body: &wire.SwarmRequest_File{File: c.file}})
		_, err = stream.Recv()
	}
	return err
}

// offer has the holder share a file, whose second part belongs to another run.
func (h *holder) offer(t *testing.T) {
	to, err := os.Create(filepath.Join(t.TempDir(), "f"))
	must(t, err)
	defer to.Close()
	must(t, h.peer.Fetch(t.Context(), &swarm.File{
		Parts: []swarm.Part{{Size: 2, Run: "r"}, {Start: 2, Size: 2, Run: "private"}}, Activity: &swarm.Activity{},
		Connect: func(context.Context) (wire.Nodes_SwarmClient, error) {
			return h.reader.Swarm(h.newCall(t, func(*call) {}).ctx)
		},
		Verify: func(r io.Reader) error { _, err := io.ReadAll(r); return err },
		Open: func(context.Context, sheaf.NodeID, int, int64, int64) (io.ReadCloser, error) {
			return io.NopCloser(strings.NewReader("ab")), nil
		},
	}, to))
}

func TestTransfersCheckCallerAndArguments(t *testing.T) {
	const ok, denied, absent, invalid = codes.OK, codes.PermissionDenied, codes.NotFound, codes.InvalidArgument
	h := startHolder(t)
	h.offer(t)
	for name, tc := range map[string]struct {
		change                       func(*call)
		publishing, joining, reading codes.Code
	}{
		"valid": {func(*call) {}, ok, ok, ok},
		"transient client": {func(c *call) {
			c.client, c.ctx = h.server, metadata.AppendToOutgoingContext(c.ctx, wire.RelayedForHeader, "reader")
		}, denied, denied, denied},
		"server":            {func(c *call) { c.client = h.server }, denied, ok, ok},
		"no token":          {func(c *call) { c.signer = nil }, denied, denied, denied},
		"foreign signature": {func(c *call) { c.signer = datatoken.NewSigner() }, codes.Unavailable, codes.Unavailable, codes.Unavailable},
		"expired":           {func(c *call) { c.token.ExpiresMs = -1 }, denied, denied, denied},
		"other node":        {func(c *call) { c.token.HolderName = "other" }, denied, denied, denied},
		"other run":         {func(c *call) { c.token.Run = "s" }, codes.Aborted, denied, absent},
		"other namespace":   {func(c *call) { c.token.Namespace, c.fileToken.Namespace = "b", "b" }, denied, ok, ok},
		"read token":        {func(c *call) { c.token = c.fileToken }, denied, ok, ok},
		"push token":        {func(c *call) { c.token, c.fileToken.Push = c.fileToken, true }, denied, denied, absent},

		"file of other namespace":  {func(c *call) { c.fileToken.Namespace = "b" }, denied, ok, ok},
		"file token of other run":  {func(c *call) { c.fileToken.Run = "s" }, denied, ok, ok},
		"file token of other node": {func(c *call) { c.fileToken.HolderName = "other" }, denied, ok, ok},
		"object of other attempt":  {func(c *call) { c.put.Object = "r/2/outputs/f" }, denied, ok, ok},
		"object beside outputs":    {func(c *call) { c.put.Object = "r/1/outputs.json" }, denied, ok, ok},
		"object with dots":         {func(c *call) { c.put.Object = "r/1/outputs/../f" }, denied, ok, ok},
		"other probe":              {func(c *call) { c.put.Probe = "other" }, codes.Aborted, ok, ok},
		"truncated file":           {func(c *call) { c.put.Size++ }, codes.Aborted, ok, ok},
		"corrupt file":             {func(c *call) { c.put.Sha256 = strings.Repeat("0", 64) }, codes.Internal, ok, ok},
		"malformed key":            {func(c *call) { c.file.Key, c.read.Key = nil, nil }, ok, invalid, absent},
		"out of range":             {func(c *call) { c.file.Blocks, c.read.Part = 129, 2 }, ok, invalid, absent},
		"part of other run":        {func(c *call) { c.read.Part = 1 }, ok, ok, absent},
		"beyond the part":          {func(c *call) { c.read.Offset = 1 }, ok, ok, absent},
		"before the part":          {func(c *call) { c.read.Offset = -1 }, ok, ok, absent},
	} {
		t.Run(name, func(t *testing.T) {
			c, want := h.newCall(t, tc.change), []codes.Code{tc.publishing, tc.joining, tc.reading}
			got := []error{c.publish(), c.swarm(), drain(c.client.ReadShared(c.ctx, c.read))}
			if !slices.EqualFunc(got, want, func(err error, code codes.Code) bool { return status.Code(err) == code }) {
				t.Errorf("Publish, Swarm and ReadShared: got %v, want %v", got, want)
			}
			if _, err := h.bucket.HeadObject("out", c.put.Object); (err == nil) != (tc.publishing == ok) {
				t.Errorf("the object: got %v, want it to exist only after success", err)
			}
			h.bucket.DeleteObject("out", c.put.Object)
		})
	}
}

func TestLogLimit(t *testing.T) {
	const size = 300_000
	st := newTestStore(t)
	run, err := st.Run("r")
	must(t, err)
	logs, err := run.Logs(store.Key{Attempt: 1})
	must(t, err)
	_, outErr := logs.Write(false, make([]byte, size))
	_, err = logs.Write(true, []byte("e"))
	must(t, errors.Join(outErr, err, run.Append(store.Record{Attempt: 1, Outcome: sheaf.OutcomeSucceeded}, logs), st.Sync()))
	node := serveStore(t, st)
	for limit, want := range map[uint32]int{0: size + 1, 1: 64 << 10, size: size, size + 1: size + 1} {
		stream, err := node.ReadRecords(t.Context(),
			&wire.ReadRecordsRequest{Run: "r", First: []uint32{0}, Count: []uint32{1}, Attempt: []uint32{1}, Logs: true, LogLimit: limit})
		must(t, err)
		got, m := 0, &wire.ReadRecordsReply{More: true}
		for m.More {
			m, err = stream.Recv()
			must(t, err)
			got += len(m.Stdout) + len(m.Stderr)
		}
		if got != want || m.Cut != (want <= size) {
			t.Errorf("limit %d: got %d bytes and cut %t, want %d and %t", limit, got, m.Cut, want, want <= size)
		}
	}
}
