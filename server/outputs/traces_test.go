package outputs

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// traceNode responds to CheckTraces with fixed values.
type traceNode struct {
	gapNode
	difference string
	untraced   []string
	checkErr   error
	isOld      bool     // it runs 0.10.0
	runs       []string // of the requests
}

func (n *traceNode) CheckTraces(_ context.Context, req *wire.CheckTracesRequest, _ ...grpc.CallOption) (*wire.CheckTracesReply, error) {
	n.runs = append(n.runs, req.Runs...)
	return &wire.CheckTracesReply{Difference: n.difference, Untraced: n.untraced, TracesUnderLandlock: !n.isOld}, n.checkErr
}

// TestCheckTraces uses a run with an output on node a, whose producer has outputs on a and b.
func TestCheckTraces(t *testing.T) {
	store := state.New(&state.MemoryChunks{})
	txn := store.Begin(1, 1)
	for _, name := range []string{"a", "b"} {
		txn.PutNode(&state.Node{Node: sheaf.Node{ID: sheaf.NodeID(name), Name: name, Status: sheaf.NodeReady}})
	}
	insert := func(id sheaf.RunID, driver string, nodes uint32, producers ...sheaf.RunID) {
		r := txn.InsertRun(&state.Run{ID: id, Job: &sheaf.Job{Name: "j", Task: sheaf.Task{Driver: driver}}, JobJSON: []byte("{}"),
			Partitions: table.New(2), Reuse: state.Reuse{Producers: producers}})
		for i := range nodes {
			r.Table().Set(int(i), table.Row{State: sheaf.PartitionSucceeded, Attempt: 1, Node: i + 1})
		}
	}
	insert("producer", "exec", 2)
	insert("run", "exec", 1, "producer")
	insert("container", "containerd", 2)
	txn.Commit()
	snap := store.Snapshot()
	const both = "[run producer] [producer]"
	for name, c := range map[string]struct {
		run                           sheaf.RunID
		b                             *traceNode
		difference, untraced, queries string
	}{
		"unchanged":          {"run", &traceNode{}, "", "", both},
		"changed":            {"run", &traceNode{difference: `"/x" changed`}, `"/x" changed`, "", both},
		"untraced":           {"run", &traceNode{untraced: []string{"producer", "deleted"}}, "", "producer", both},
		"untraced by 0.10.0": {"run", &traceNode{untraced: []string{"producer"}, isOld: true}, wire.NotTraced, "", both},
		"traced by 0.10.0":   {"run", &traceNode{isOld: true}, "", "", both},
		"failing node": {"run", &traceNode{checkErr: status.Error(codes.Internal, "disk error")},
			"node b cannot compare its files: disk error", "", both},
		"unreachable node": {"run", &traceNode{gapNode: gapNode{err: errors.New("connection refused")}}, "", "", "[run producer] []"},
		"container":        {"container", &traceNode{difference: "any"}, "", "", "[] []"},
	} {
		a := &traceNode{}
		f := &GapFinder{Snapshot: snap, Node: func(id sheaf.NodeID) (wire.NodesClient, error) {
			return map[sheaf.NodeID]*traceNode{"a": a, "b": c.b}[id], nil
		}}
		all := []*state.Run{snap.Run(c.run)}
		for _, id := range all[0].Reuse.Producers {
			all = append(all, snap.Run(id))
		}
		difference, runs := f.CheckTraces(t.Context(), all)
		untraced := ""
		for _, r := range runs {
			untraced += string(r.ID)
		}
		if difference != c.difference || untraced != c.untraced {
			t.Errorf("%s: got the difference %q and untraced %q, want %q and %q", name, difference, untraced, c.difference, c.untraced)
		}
		if got := fmt.Sprint(a.runs, c.b.runs); got != c.queries {
			t.Errorf("%s: got queries for %s, want %s", name, got, c.queries)
		}
	}
}
