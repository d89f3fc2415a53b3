package reachability

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// fakeNode responds to probes with a code. With DeadlineExceeded it is silent.
type fakeNode struct {
	wire.NodesClient
	code, probes atomic.Uint32
}

func (n *fakeNode) Space(ctx context.Context, _ *wire.SpaceRequest, _ ...grpc.CallOption) (*wire.SpaceReply, error) {
	n.probes.Add(1)
	code := codes.Code(n.code.Load())
	if code == codes.DeadlineExceeded {
		<-ctx.Done()
	}
	return nil, status.Error(code, "")
}

func TestProber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var changes atomic.Int32
		st, client := state.New(&state.MemoryChunks{}), &fakeNode{}
		p := NewProber(control.Env{Snapshot: st.Snapshot, Logger: slog.New(slog.DiscardHandler)},
			func(sheaf.NodeID) (wire.NodesClient, error) { return client, nil }, func() { changes.Add(1) })
		go p.Run(t.Context())
		n := sheaf.Node{ID: "n", Name: "n", Address: "n:1", Status: sheaf.NodeReady}
		for i, step := range []struct {
			name                  string
			change                func()
			code                  codes.Code
			isReachable, isProbed bool
			changes               int32
		}{
			{"silent", func() {}, codes.DeadlineExceeded, false, true, 1},
			{"closed port", func() {}, codes.Unavailable, false, true, 0},
			{"down", func() { n.Status = sheaf.NodeDown }, codes.Unavailable, false, false, 0},
			{"back", func() { n.Status = sheaf.NodeReady }, codes.Unavailable, false, true, 1},
			{"opened port", func() {}, codes.OK, true, false, 1},
			{"closed again", func() {}, codes.Unavailable, true, false, 0},
			{"failed dial", func() { p.Recheck("n", false) }, codes.Unavailable, false, true, 1},
			{"reached before that", func() { p.Reached("n") }, codes.Unavailable, false, true, 0},
			{"new session", func() { p.Recheck("n", true) }, codes.OK, true, false, 1},
			{"new address", func() { n.Address = "n:2" }, codes.Unavailable, false, true, 1},
			{"reached earlier", func() { p.Reached("n") }, codes.Unavailable, true, false, 1},
			{"old version", func() { n.Address = "n:3" }, codes.Unimplemented, true, false, 1},
			{"transient", func() { n.Address, n.Transient = "", &sheaf.NodeTransient{} }, codes.Unavailable, true, false, 0},
		} {
			client.code.Store(uint32(step.code))
			step.change()
			txn := st.Begin(uint64(i+1), 1)
			txn.PutNode(&state.Node{Node: n, Number: 1})
			txn.Commit()
			p.Watch("n")
			time.Sleep(time.Minute)
			client.probes.Store(0)
			time.Sleep(time.Minute)
			got, probes, changed := p.Status(&n), client.probes.Load(), changes.Swap(0)
			if got.IsReachable != step.isReachable || (probes > 0) != step.isProbed || changed != step.changes {
				t.Fatalf("got %+v, %d probes and %d changes, want %+v", got, probes, changed, step)
			}
			if step.isProbed && (!strings.Contains(got.Problem, n.Address) || !strings.Contains(got.Problem, "agent pool join")) {
				t.Errorf("%s: got %q, want the address and the remedy", step.name, got.Problem)
			}
		}
	})
}
