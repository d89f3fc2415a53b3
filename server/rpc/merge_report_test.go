package rpc

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// mergingHub returns a hub on whose node "merger" attempt 2 merges run r.
func mergingHub() *Hub {
	st := state.New(&state.MemoryChunks{})
	txn := st.Begin(1, 1)
	for _, name := range []string{"merger", "other"} {
		txn.PutNode(&state.Node{Node: sheaf.Node{ID: sheaf.NodeID(name), Name: name}})
	}
	txn.InsertRun(&state.Run{ID: "r", Merge: state.Exec{Active: true, Attempt: 2, Node: 1},
		Job: &sheaf.Job{Name: "j", Namespace: "a", Publish: &sheaf.Publish{To: "s3://out"}}})
	txn.Commit()
	return NewHub(HubConfig{Snapshot: st.Snapshot, NowMs: func() int64 { return 1 }, Observer: &reportCounter{}})
}

type reportCounter struct {
	Observer
	reports atomic.Int32
}

func (c *reportCounter) MergeReport(*state.Run, *wire.MergeReport) { c.reports.Add(1) }

func TestOnlyTheMergerReports(t *testing.T) {
	h, ca, g := mergingHub(), pkitest.New(t), grpc.NewServer(wire.ServerOptions()...)
	wire.RegisterServersServer(g, &Service{leaderHub: func() (*Hub, error) { return h, nil }})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	mux := wire.NewTLSMux(l, ca.Keys(pki.Server, "eu", "s1"), func(net.Addr, error) {})
	var serving sync.WaitGroup
	serving.Go(func() { mux.Run(t.Context()) })
	serving.Go(func() { g.Serve(mux.GRPC()) })
	t.Cleanup(func() { g.Stop(); serving.Wait() })
	for _, c := range []struct {
		role              pki.Role
		caller, node, run string
		attempt           uint32
		relayed           int
		want              codes.Code
	}{
		{pki.Client, "merger", "merger", "r", 2, wire.MaxRelayed, codes.OK},
		{pki.Client, "merger", "merger", "r", 2, wire.MaxRelayed + 1, codes.InvalidArgument},
		{pki.Client, "merger", "merger", "r", 0, 0, codes.InvalidArgument},
		{pki.Client, "merger", "merger", "r", 1, 0, codes.Aborted},
		{pki.Client, "merger", "merger", "s", 2, 0, codes.NotFound},
		{pki.Client, "other", "merger", "r", 2, 0, codes.PermissionDenied},
		{pki.Client, "other", "other", "r", 2, 0, codes.PermissionDenied},
		{pki.Client, "unknown", "unknown", "r", 2, 0, codes.PermissionDenied},
		{pki.Server, "s2", "merger", "r", 2, 0, codes.PermissionDenied},
		{pki.Transient, "merger", "merger", "r", 2, 0, codes.PermissionDenied},
	} {
		ctx, role := t.Context(), c.role
		if role == pki.Transient {
			ctx, role = metadata.AppendToOutgoingContext(ctx, wire.RelayedForHeader, c.caller), pki.Server
		}
		conn, err := wire.Dialer{Keys: ca.Keys(role, "eu", c.caller)}.Server(mux.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_, err = wire.NewServersClient(conn).ReportMerge(ctx, &wire.MergeReport{Relayed: make([]*wire.NodeError, c.relayed),
			Attempt: &wire.ReadOutputsRequest{Run: c.run, Node: c.node, MergeAttempt: c.attempt}})
		conn.Close()
		if n := h.Observer.(*reportCounter).reports.Load(); status.Code(err) != c.want || n != 1 {
			t.Errorf("%+v: got %v and %d reports, want %v and only the first report", c, err, n, c.want)
		}
	}
}

func TestOnlyTheActiveMergeGetsAGrant(t *testing.T) {
	h, keys := mergingHub(), &datatoken.Keys{}
	keys.Add(h.tokens.Public(), 1)
	for name, change := range map[string]func(*outputStream){
		"active":     func(*outputStream) {},
		"other node": func(o *outputStream) { o.reader = h.Snapshot().Node("other") },
		"server":     func(o *outputStream) { o.reader = nil },
		"ended":      func(o *outputStream) { o.run.Merge.Active = false },
		"sealed":     func(o *outputStream) { o.run.Result.Publishing = true },
	} {
		var out *wire.Outputs
		run := *h.Snapshot().Run("r")
		o := &outputStream{hub: h, run: &run, reader: h.Snapshot().Node("merger")}
		o.send = func(m *wire.Outputs) error { out = m; return nil }
		change(o)
		o.sendDestination()
		c, _ := keys.Check(out.PublishGrant)
		if (c != nil) != (name == "active") {
			t.Errorf("%s: got grant %v, want one only for the active merge", name, c)
		} else if c != nil && (c.HolderName != "merger" || c.Namespace != "a" || c.PublishTo != "s3://out" || c.MergeAttempt != 2) {
			t.Errorf("got grant %v, want the node, namespace, destination and attempt of the merge", c)
		}
		if c, _ := keys.Check(out.Token); c.GetPublishTo() != "" {
			t.Errorf("%s: got read token %v, want no destination", name, c)
		}
	}
}
