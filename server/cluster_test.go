package server_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"reflect"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// serverSpec describes a server of a test cluster.
type serverSpec struct {
	name, id string
	expect   int
	join     []string
	dir      string // data directory; chosen by the test if empty
	address  string // RPC address; chosen by the test if empty
	limit    *int   // see server.Config.MaxLevel

	election time.Duration // electionTimeout if 0
}

// bootstrapDecision starts one of three servers that find each other by gossip.
func bootstrapDecision(t *testing.T, i int, join []string) (*host, *gossip.Pool) {
	t.Helper()
	id := fmt.Sprint("s", i)
	return startMember(t, serverSpec{name: id, id: id, expect: 3, join: join})
}

// electionTimeout is longer than a loaded machine stalls, so that the leader changes only when a test causes it.
const electionTimeout = 3 * time.Second

// startMember starts a server that finds the others by gossip.
func startMember(t *testing.T, spec serverSpec) (*host, *gossip.Pool) {
	t.Helper()
	if spec.address == "" {
		spec.address = freeAddress(t)
	}
	if spec.dir == "" {
		spec.dir = tempDir(t)
	}
	l, err := net.Listen("tcp", spec.address)
	if err != nil {
		t.Fatal(err)
	}
	mux := wire.NewMux(l)
	logger := slog.New(slog.DiscardHandler)
	if os.Getenv("SHEAF_TEST_LOG") != "" {
		logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("server", spec.id)
	}
	pool, err := gossip.New(gossip.Config{
		Self: gossip.Member{Name: spec.name, Region: "test", Server: spec.id, Address: l.Addr().String(), Expect: spec.expect},
		Bind: "127.0.0.1:0", Join: spec.join, Logger: logger,
	})
	if err != nil {
		t.Fatal(err)
	}
	s, err := server.New(server.Config{ID: spec.id, Region: "test", DataDir: spec.dir, Address: l.Addr().String(), Expect: spec.expect,
		Raft: mux.Raft(), Gossip: pool, Logger: logger, Election: cmp.Or(spec.election, electionTimeout),
		MaxLevel: spec.limit, Heartbeat: server.Heartbeat{Lease: waitTimeout}})
	if err != nil {
		t.Fatal(err)
	}
	g := grpc.NewServer(wire.ServerOptions()...)
	s.Register(g)
	ctx, cancel := context.WithCancel(context.Background())
	transportCtx, stopTransport := context.WithCancel(context.Background())
	h := &host{Server: s, address: l.Addr().String(), cancel: cancel, done: make(chan error, 1)}
	ended := make(chan error, 3)
	go func() { ended <- mux.Run(transportCtx) }()
	go func() { ended <- pool.Run(transportCtx) }()
	go func() { ended <- g.Serve(mux.GRPC()) }()
	go func() {
		err := s.Run(ctx)
		g.Stop()
		stopTransport()
		h.done <- errors.Join(err, <-ended, <-ended, <-ended)
	}()
	t.Cleanup(func() { h.stop() })
	<-pool.Ready()
	return h, pool
}

// awaitLeader waits until one of the hosts leads and accepts work.
func awaitLeader(t *testing.T, hosts []*host) *host {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
		for _, h := range hosts {
			if h.VerifyRead(t.Context()) == nil {
				return h
			}
		}
		timer := time.NewTimer(20 * time.Millisecond) // the event comes from outside: an election
		<-timer.C
	}
	inconclusive.Fatalf(t, "timed out waiting for a leader")
	return nil
}

func TestThreeServersLoseTheirLeader(t *testing.T) {
	t.Parallel() // it waits for elections
	var hosts []*host
	var join []string
	for i := range 3 {
		h, pool := bootstrapDecision(t, i, join)
		hosts = append(hosts, h)
		join = []string{pool.Address()}
	}
	first := awaitLeader(t, hosts)
	cluster := first.Snapshot().Cluster().ID
	if cluster == "" || len(first.Members()) != 3 {
		t.Fatalf("got cluster %q with %+v, want an ID and three members", cluster, first.Members())
	}

	// A follower knows the leader's address.
	var rest []*host
	for _, h := range hosts {
		if h != first {
			rest = append(rest, h)
		}
	}
	<-rest[0].Ready()
	conn, err := wire.Dialer{}.Server(rest[0].address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var trailer metadata.MD
	_, err = wire.NewServersClient(conn).Register(t.Context(), &wire.RegisterRequest{}, grpc.Trailer(&trailer))
	if got := trailer.Get(rpc.LeaderTrailer); status.Code(err) != codes.FailedPrecondition || len(got) != 1 || got[0] != first.address {
		t.Errorf("follower: got %v and trailer %v, want a redirect to %s", err, got, first.address)
	}
	if _, err := rest[0].Submit(t.Context(), "no", job()); sheaf.ClassOf(err) != sheaf.NotLeader {
		t.Errorf("submitted to a follower: got %v, want NotLeader", err)
	}

	blocked := func(w execution) bool { return w.partition < 4 }
	f := newFakeClient(t, first, "a", func(w execution) sheaf.Outcome {
		if blocked(w) {
			return 0
		}
		return sheaf.OutcomeSucceeded
	}).connect(nil)
	first.submit(t, "r", job(count(300)))
	first.awaitRun(t, "r", "all but the blocked partitions", func(r *state.Run) bool { return r.Counts().Succeeded == 296 })
	if err := first.stop(); err != nil {
		t.Fatal(err)
	}
	<-f.closed

	next := awaitLeader(t, rest)
	if got := next.Snapshot().Cluster().ID; got != cluster {
		t.Errorf("new leader: got cluster %s, want %s", got, cluster)
	}
	reconnected := newFakeClient(t, next, "a", succeed)
	reconnected.connect(&wire.Hello{Queued: []*wire.Executions{{Run: "r", Generation: 1, First: []uint32{0}, Count: []uint32{4},
		Attempt: []uint32{1}}}})
	r := &wire.Results{Run: "r", Generation: 1, Node: "a", Session: reconnected.session}
	for p := range uint32(4) {
		addResult(r, execution{"r", 0, 1, p, 1}, sheaf.OutcomeSucceeded)
	}
	reconnected.out <- &wire.FromClient{Body: &wire.FromClient_Results{Results: r}}
	run := next.awaitStatus(t, "r", sheaf.RunSucceeded)
	checkSameEvents(t, rest)
	for p := range 300 {
		if row := run.Row(p); row.Attempt != 1 || row.Losses != 0 {
			t.Fatalf("partition %d after the change of leader: got %+v, want attempt 1 without losses", p, row)
		}
	}
}

// checkSameEvents fails unless both servers have the same events for the entries that both have applied.
func checkSameEvents(t *testing.T, hosts []*host) {
	t.Helper()
	upTo := min(hosts[0].Events().Index(), hosts[1].Events().Index())
	var all [2][]sheaf.Event
	for i := range all {
		events, _, _ := hosts[i].Events().Since(0, sheaf.Topics, 1<<20)
		for _, e := range events {
			if e.Index <= upTo {
				all[i] = append(all[i], e)
			}
		}
	}
	if len(all[0]) < 10 || !reflect.DeepEqual(all[0], all[1]) {
		t.Errorf("up to entry %d: got %d and %d events, want the same on both: %+v\n%+v", upTo, len(all[0]), len(all[1]), all[0], all[1])
	}
}
