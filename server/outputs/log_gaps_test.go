package outputs

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// gapNode responds like a client, or with an error.
type gapNode struct {
	wire.NodesClient
	gaps    []*wire.Gaps
	err     error
	queries int
}

func (n *gapNode) ReadGaps(context.Context, *wire.ReadGapsRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[wire.Gaps], error) {
	n.queries++
	return &gapStream{rest: n.gaps, err: n.err}, nil
}

type gapStream struct {
	grpc.ClientStream
	rest []*wire.Gaps
	err  error
}

func (a *gapStream) Recv() (*wire.Gaps, error) {
	if len(a.rest) == 0 {
		if a.err != nil {
			return nil, a.err
		}
		return nil, io.EOF
	}
	m := a.rest[0]
	a.rest = a.rest[1:]
	return m, nil
}

// TestGapFinder uses four partitions on two nodes. The committed attempt at the last one is not the attempt whose log has a gap.
func TestGapFinder(t *testing.T) {
	store := state.New(&state.MemoryChunks{})
	txn := store.Begin(1, 1)
	for _, id := range []sheaf.NodeID{"a", "b"} {
		txn.PutNode(&state.Node{Node: sheaf.Node{ID: id, Status: sheaf.NodeReady}})
	}
	r := txn.InsertRun(&state.Run{ID: "r", Job: &sheaf.Job{Name: "j"}, JobJSON: []byte("{}"), Partitions: table.New(5)})
	for i, row := range []table.Row{{Attempt: 1, Node: 1}, {Attempt: 2, Node: 1}, {Attempt: 1, Node: 2}, {Attempt: 3, Node: 2}} {
		row.State = sheaf.PartitionSucceeded
		r.Table().Set(i, row)
	}
	txn.Commit()
	snap := store.Snapshot()
	a := &gapNode{gaps: []*wire.Gaps{{Partition: []uint32{0, 1}, Attempt: []uint32{1, 1}, Stdout: []uint64{100, 1},
		Stderr: []uint64{0, 0}}}}
	for name, c := range map[string]struct {
		b       *gapNode
		whole   string // by partition
		stderr  int64
		unknown string
	}{
		"both answer": {&gapNode{gaps: []*wire.Gaps{{Partition: []uint32{2}, Attempt: []uint32{1}, Stdout: []uint64{0},
			Stderr: []uint64{7}}}}, "nyyy", 7, ""},
		"one is silent": {&gapNode{err: errors.New("connection refused")}, "nynn", 0, "connection refused"},
		"nonsense":      {&gapNode{gaps: []*wire.Gaps{{Partition: []uint32{2}}}}, "nynn", 0, "different lengths"},
	} {
		a.queries = 0
		f := &GapFinder{Snapshot: snap, Node: func(id sheaf.NodeID) (wire.NodesClient, error) {
			return map[sheaf.NodeID]*gapNode{"a": a, "b": c.b}[id], nil
		}}
		whole, got := f.StdoutComplete(t.Context()), ""
		for i := range 4 {
			m, _ := snap.Origin(snap.Run("r"), i)
			got += map[bool]string{true: "y", false: "n"}[whole(m)]
		}
		list, err := f.RunGaps(t.Context(), snap.Run("r"))
		if got != c.whole || (err == nil) != (c.unknown == "") || err != nil && !strings.Contains(err.Error(), c.unknown) {
			t.Errorf("%s: got complete %s, want %s; %v", name, got, c.whole, err)
		}
		if len(list) == 0 || list[0].Log != "stdout" || list[0].Missing != 100 || list[0].Partitions.String() != "0" ||
			(len(list) == 2) != (c.stderr > 0) || len(list) == 2 && (list[1].Missing != c.stderr || list[1].Partitions.String() != "2") {
			t.Errorf("%s: got %+v, want 100 bytes of stdout and %d of stderr missing", name, list, c.stderr)
		}
		if a.queries != 1 {
			t.Errorf("%s: got %d queries to a node, want 1", name, a.queries)
		}
	}
}
