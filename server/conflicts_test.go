package server_test

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// recordServer is the service of a node that has these manifests, by run and partition.
type recordServer struct {
	wire.UnimplementedNodesServer
	runs     map[string]map[uint32][]byte
	rejected atomic.Bool // a request named a missing manifest
}

func (k *recordServer) ReadRecords(req *wire.ReadRecordsRequest, stream grpc.ServerStreamingServer[wire.ReadRecordsReply]) error {
	for i, first := range req.First {
		for p := first; p < first+req.Count[i]; p++ {
			m, ok := k.runs[req.Run][p]
			if !ok {
				k.rejected.Store(true)
				return status.Errorf(codes.OutOfRange, "the manifest of partition %d is too long", p)
			}
			if err := stream.Send(&wire.ReadRecordsReply{Partition: p, Attempt: req.Attempt[i], ManifestJson: m}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (k *recordServer) listen(t *testing.T) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := grpc.NewServer(wire.ServerOptions()...)
	wire.RegisterNodesServer(g, k)
	done := make(chan error, 1)
	go func() { done <- g.Serve(l) }()
	t.Cleanup(func() {
		g.Stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

func manifest(paths ...string) []byte {
	var m output.Manifest
	for _, p := range paths {
		m.Files = append(m.Files, sheaf.File{Output: "out", Path: p, SHA256: strings.Repeat("0", 64)})
	}
	return m.Encode()
}

// TestOutputsAreComparedAsTheyAreCommitted: the first two conflicting partitions are reported while the others still
// run. The leader does not trust a node's report of a conflict, nor a manifest that differs from the committed one.
// Manifests that it cannot read are left to the merge, with a warning.
func TestOutputsAreComparedAsTheyAreCommitted(t *testing.T) {
	h := startHost(t, tempDir(t), "")
	left := map[uint32][]byte{0: manifest("x"), 1: manifest("y"), 2: manifest("x", "z"), 3: manifest("d/e"), 4: manifest()}
	k := &recordServer{runs: map[string]map[uint32][]byte{
		"apart": {0: left[0], 1: manifest("x"), 3: left[3]}, // the second differs, the third is missing
		"meet":  left,
	}}
	f := newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if w.partition > 4 {
			return 0 // keeps running
		}
		return sheaf.OutcomeSucceeded
	})
	f.manifests, f.serviceAddress = left, k.listen(t)
	f.connect(nil)
	six := job(count(6), func(j *sheaf.Job) {
		j.Outputs = []sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError}}
	})

	h.submit(t, "apart", six)
	deadline := time.After(waitTimeout)
	for !k.rejected.Load() {
		select {
		case <-time.After(time.Millisecond):
		case <-deadline:
			inconclusive.Fatalf(t, "timed out waiting for a request for the missing manifest")
		}
	}

	h.submit(t, "meet", six)
	h.awaitRun(t, "meet", "the conflict is named", func(r *state.Run) bool { return r.Conflict != nil })
	snap := h.Snapshot()
	if c := snap.Conflict(snap.Run("apart")); c != nil {
		t.Errorf("got conflict %s among uncommitted manifests, want none", c.Text())
	}
	c := snap.Conflict(snap.Run("meet"))
	if c == nil || c.Text() != `output "out": "x" was written by both partitions 0 and 2` {
		t.Errorf("got conflict %+v, want x in partitions 0 and 2", c)
	}
	if r := snap.Run("meet"); r.Status != sheaf.RunRunning {
		t.Errorf("got run %+v, want it still running", r.Stub())
	}
	if reason, err := h.Explain("meet", -1); err != nil || len(reason.Summary) == 0 || !strings.Contains(reason.Summary[0], c.Message) {
		t.Errorf("got explanation %+v, %v; want the conflict first", reason, err)
	}
}
