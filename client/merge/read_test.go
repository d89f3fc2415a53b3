package merge

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// fakeStream is a stream of prepared messages.
type fakeStream[T any] struct {
	grpc.ClientStream
	pending []*T
}

func (r *fakeStream[T]) Recv() (*T, error) {
	if len(r.pending) == 0 {
		return nil, io.EOF
	}
	first := r.pending[0]
	r.pending = r.pending[1:]
	return first, nil
}

// fakeServers are servers that know one output, of partition 0.
type fakeServers struct {
	wire.ServersClient
	node   string
	digest [32]byte
}

func (c *fakeServers) ReadOutputs(context.Context, *wire.ReadOutputsRequest,
	...grpc.CallOption) (grpc.ServerStreamingClient[wire.Outputs], error) {
	return &fakeStream[wire.Outputs]{pending: []*wire.Outputs{{
		Partition: []uint32{0}, Attempt: []uint32{1}, Node: []uint32{0}, Nodes: []string{c.node}, Digest: c.digest[:],
	}}}, nil
}

// fakeNode is another node, with a manifest of partition 0 and a merged manifest.
type fakeNode struct {
	wire.NodesClient
	manifest []byte
	merged   []byte
}

func (k *fakeNode) ReadRecords(context.Context, *wire.ReadRecordsRequest,
	...grpc.CallOption) (grpc.ServerStreamingClient[wire.ReadRecordsReply], error) {
	return &fakeStream[wire.ReadRecordsReply]{pending: []*wire.ReadRecordsReply{{Partition: 0, Attempt: 1, ManifestJson: k.manifest}}}, nil
}

// oneFile returns a manifest of one file.
func oneFile() []byte {
	m := output.Manifest{Files: []sheaf.File{{Output: "out", Path: "a/b", Size: 3, SHA256: strings.Repeat("0a", 32), Mode: 0o644}},
		Bytes: 3}
	return m.Encode()
}

// TestOutputIsVerifiedAgainstCommittedDigest: a node committed a digest that its output does not have. Nothing
// of the output is merged, and the error names the partition, attempt and node.
func TestOutputIsVerifiedAgainstCommittedDigest(t *testing.T) {
	manifest := oneFile()
	for name, c := range map[string]struct {
		digest [32]byte
		wants  string // expected error; empty for none
	}{
		"the committed one": {output.Digest(manifest), ""},
		"another": {output.Digest([]byte("made up\n")),
			"output of partition 0 (attempt 1, node other): its manifest is not the one that was committed"},
	} {
		m := &Merge{
			Run: "r", Job: &sheaf.Job{}, Node: "here", Logger: slog.New(slog.DiscardHandler),
			Leader: func(context.Context) (wire.ServersClient, uint64, error) {
				return &fakeServers{node: "other", digest: c.digest}, 1, nil
			},
			Peer: func(sheaf.NodeID) (wire.NodesClient, func(), error) {
				return &fakeNode{manifest: manifest}, func() {}, nil
			},
			ReportMissing: func(sheaf.RunID, int, uint32, string) {
				t.Errorf("%s: reported another node's output as missing", name)
			},
		}
		var files []string
		message := ""
		for p, err := range m.partitions(t.Context()) {
			if err != nil {
				message = err.Error()
				break
			}
			for _, f := range p.Files {
				files = append(files, f.Path)
			}
		}
		if c.wants == "" && (message != "" || len(files) != 1) || c.wants != "" && (!strings.Contains(message, c.wants) || len(files) > 0) {
			t.Errorf("%s: got files %v, error %q, want the files or the error", name, files, message)
		}
	}
}

// TestCorruptLocalOutputIsReported: the merging node finds that its own output differs from its committed
// digest, and reports it, so that the servers schedule it again.
func TestCorruptLocalOutputIsReported(t *testing.T) {
	s, err := store.Open(t.TempDir(), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	st, err := s.Run("r")
	if err != nil {
		t.Fatal(err)
	}
	manifest := oneFile()
	if err := st.Append(store.Record{Partition: 0, Attempt: 1, Outcome: sheaf.OutcomeSucceeded, Manifest: manifest,
		Digest: output.Digest(manifest)}, nil); err != nil {
		t.Fatal(err)
	}
	if err := s.Sync(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	message := ""
	m := &Merge{
		Run: "r", Job: &sheaf.Job{}, Node: "here", Store: st, Logger: slog.New(slog.DiscardHandler),
		Leader: func(context.Context) (wire.ServersClient, uint64, error) {
			return &fakeServers{node: "here", digest: output.Digest([]byte("made up\n"))}, 1, nil
		},
		ReportMissing: func(run sheaf.RunID, partition int, attempt uint32, reason string) {
			if run == "r" && partition == 0 && attempt == 1 {
				message = reason
			}
			cancel() // the servers cancel a merge like this when its outputs are scheduled again
		},
	}
	for p, err := range m.partitions(ctx) {
		if err == nil {
			t.Errorf("got partition %+v, want an error", p)
		}
	}
	if message != "its manifest is not the one that was committed" {
		t.Errorf("got reason %q, want a mismatch of the manifest", message)
	}
}
