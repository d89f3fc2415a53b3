package server_test

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/e2e/rig/port"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// waitTimeout limits the wait for events that take milliseconds.
const waitTimeout = 60 * time.Second

// host is a server with its listeners, as an agent would wire it.
type host struct {
	*server.Server
	address string
	cancel  context.CancelFunc
	done    chan error
	once    sync.Once
	err     error
}

func (h *host) stop() error {
	h.once.Do(func() { h.cancel(); h.err = <-h.done })
	return h.err
}

// freeAddress returns an address at which a server can listen, also after a restart.
func freeAddress(t testing.TB) string {
	t.Helper()
	number, err := port.Free()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", number)
}

// startHost runs a lone server. dir may be empty; address is where it listens, or "" for any.
func startHost(t testing.TB, dir, address string, opts ...func(*server.Config)) *host {
	t.Helper()
	return startHostAs(t, nil, dir, address, opts...)
}

// startHostAs is startHost with the given TLS keys; nil means no TLS.
func startHostAs(t testing.TB, keys *pki.Keys, dir, address string, opts ...func(*server.Config)) *host {
	t.Helper()
	return startPrepared(t, keys, dir, address, func(*server.Server) {}, opts...)
}

// startPrepared is startHostAs with a function that prepares the server before it runs.
func startPrepared(t testing.TB, keys *pki.Keys, dir, address string, prepare func(*server.Server), opts ...func(*server.Config)) *host {
	t.Helper()
	if address == "" {
		address = freeAddress(t)
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	mux := wire.NewMux(l)
	if keys != nil {
		mux = wire.NewTLSMux(l, keys, func(net.Addr, error) {})
	}
	logger := slog.New(slog.DiscardHandler)
	if os.Getenv("SHEAF_TEST_LOG") != "" {
		logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	conf := server.Config{ID: "s1", Region: "test", DataDir: dir, Address: l.Addr().String(), Expect: 1, Raft: mux.Raft(), Logger: logger,
		Heartbeat: server.Heartbeat{Lease: waitTimeout}} // a stalled machine does not lose its nodes
	for _, f := range opts {
		f(&conf)
	}
	s, err := server.New(conf)
	if err != nil {
		t.Fatal(err)
	}
	g := grpc.NewServer(wire.ServerOptions()...)
	s.Register(g)
	prepare(s)
	ctx, cancel := context.WithCancel(context.Background())
	muxCtx, stopMux := context.WithCancel(context.Background())
	h := &host{Server: s, address: l.Addr().String(), cancel: cancel, done: make(chan error, 1)}
	muxed, served := make(chan error, 1), make(chan error, 1)
	go func() { muxed <- mux.Run(muxCtx) }()
	go func() { served <- g.Serve(mux.GRPC()) }()
	go func() {
		err := s.Run(ctx)
		g.Stop()
		stopMux()
		<-served
		h.done <- errors.Join(err, <-muxed)
	}()
	t.Cleanup(func() { h.stop() })
	select {
	case <-s.Ready():
	case err := <-h.done:
		t.Fatalf("the server stopped: %v", err)
	case <-time.After(waitTimeout):
		inconclusive.Fatalf(t, "timed out waiting for the server to become ready")
	}
	return h
}

// execution is one execution at a fake client.
type execution struct {
	run                sheaf.RunID
	kind               wire.Kind
	generation         uint32
	partition, attempt uint32
}

// fakeClient is a client that speaks the real protocol but runs nothing: decide determines the outcome of each execution, immediately.
type fakeClient struct {
	t       testing.TB
	id      string
	boot    string
	address string
	region  string    // of its cluster; default "test"
	level   int       // the highest that it supports; the newest if 0
	keys    *pki.Keys // nil without TLS
	// rejects, if set, gives it the driver wasm, and reports whether it rejects the module of an assignment.
	rejects func(wire.Kind) bool
	// isPulling makes it never answer for a module.
	isPulling bool
	// decide returns the outcome; 0 means that the execution never ends.
	decide      func(execution) sheaf.Outcome
	durationMs  uint32 // duration in ms that it reports for each execution; 0 means 1
	lastSession uint64 // session in its data directory, as it reports it; 0 means none, like earlier versions
	// reportsMissing makes it report every requested output as missing.
	reportsMissing bool
	// serviceAddress is the address of its own service; by default, one that answers only probes.
	serviceAddress string
	// manifests are the manifests of its outputs, by partition. Partitions without one report an arbitrary digest.
	manifests map[uint32][]byte
	// runPhase handles a split or merge.
	runPhase func(f *fakeClient, w execution)
	// isQueued reports whether an execution stays queued and is returned on request; nil queues none.
	isQueued func(execution) bool
	// throttles are the hosts for which it claims to wait.
	throttles []*wire.Pause
	// phases counts running calls of conduct. A run may finish before the client has received the reply, so a
	// test waits for these calls before it ends.
	phases sync.WaitGroup

	mu                    sync.Mutex
	hasLease, hasRejected bool
	assigned              map[execution]int // number of times each was assigned
	kills                 map[execution]bool
	retracted             map[execution]bool // returned to the leader
	verdicts              map[wire.Verdict]int
	ended                 map[sheaf.RunID]bool // true: deleted
	specs                 map[sheaf.RunID]*wire.RunSpec
	expected              []*wire.Expected
	guarantees            *wire.Guarantees // the last message
	session               uint64
	servers               wire.ServersClient

	cancel context.CancelFunc
	closed chan struct{}
	out    chan<- *wire.FromClient
	events chan struct{} // of size 1
}

func succeed(execution) sheaf.Outcome { return sheaf.OutcomeSucceeded }

func newFakeClient(t testing.TB, h *host, id string, decide func(execution) sheaf.Outcome) *fakeClient {
	return &fakeClient{t: t, id: id, boot: "boot-" + id, address: h.address, decide: decide, assigned: map[execution]int{},
		kills:     map[execution]bool{},
		retracted: map[execution]bool{},
		verdicts:  map[wire.Verdict]int{}, ended: map[sheaf.RunID]bool{}, specs: map[sheaf.RunID]*wire.RunSpec{},
		events: make(chan struct{}, 1)}
}

// connect registers and opens a session that lists hello's executions.
func (f *fakeClient) connect(hello *wire.Hello) *fakeClient {
	f.t.Helper()
	conn, err := wire.Dialer{Keys: f.keys}.Server(f.address)
	if err != nil {
		f.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	f.cancel, f.closed = cancel, make(chan struct{})
	f.servers = wire.NewServersClient(conn)
	if f.serviceAddress == "" {
		f.serviceAddress = serveProbes(f.t)
	}
	node := f.describe(f.id, f.serviceAddress)
	// Until the server notices the end of an earlier stream, it rejects another start of the agent as a copy.
	var resp *wire.RegisterResponse
	err = status.Error(codes.AlreadyExists, "no attempt yet")
	for until := time.Now().Add(waitTimeout); status.Code(err) == codes.AlreadyExists && time.Now().Before(until); {
		resp, err = f.servers.Register(ctx, &wire.RegisterRequest{NodeJson: node, BootId: f.boot, LastSession: f.lastSession})
	}
	if err != nil {
		f.t.Fatalf("register %s: %v", f.id, err)
	}
	f.session = resp.Session
	st, err := f.servers.Session(ctx)
	if err != nil {
		f.t.Fatal(err)
	}
	if hello == nil {
		hello = &wire.Hello{}
	}
	hello.Node, hello.Session, hello.BootId = f.id, resp.Session, f.boot
	if err := st.Send(&wire.FromClient{Body: &wire.FromClient_Hello{Hello: hello}}); err != nil {
		f.t.Fatal(err)
	}
	first, err := st.Recv()
	if err != nil || first.GetWelcome() == nil {
		f.t.Fatalf("got %v, %v; want a welcome first", first, err)
	}
	f.update(func() {
		for _, e := range first.GetWelcome().Kill {
			f.each(e, func(w execution) { f.kills[w] = true })
		}
	})
	out := make(chan *wire.FromClient, 4096)
	var senders sync.WaitGroup
	senders.Go(func() {
		heartbeat := time.NewTicker(2 * time.Second)
		defer heartbeat.Stop()
		for open := true; open; {
			m := &wire.FromClient{Body: &wire.FromClient_Pulse{Pulse: &wire.Pulse{Pauses: f.throttles, Reached: true}}}
			select {
			case m, open = <-out:
			case <-heartbeat.C:
			}
			if open && st.Send(m) != nil {
				cancel()
			}
		}
	})
	out <- &wire.FromClient{Body: &wire.FromClient_Pulse{Pulse: &wire.Pulse{Sequence: 1, Pauses: f.throttles, Reached: true}}}
	f.out = out
	go func() {
		defer close(f.closed)
		defer conn.Close()
		defer senders.Wait()
		defer close(out)
		for {
			m, err := st.Recv()
			if err != nil {
				return
			}
			f.receive(m, out)
		}
	}()
	f.t.Cleanup(f.disconnect)
	return f
}

// bareNode returns the JSON of a node that has nothing to offer.
func bareNode(id, name string) []byte {
	return fmt.Appendf(nil, `{"id":%q,"name":%q,"region":"test","attributes":{%q:"%d"}}`, id, name, level.Attribute, level.Newest)
}

// describe returns the JSON of its node with the given name and address.
func (f *fakeClient) describe(name, address string) []byte {
	f.t.Helper()
	attributes := map[string]string{level.Attribute: strconv.Itoa(cmp.Or(f.level, level.Newest))}
	driver := "mock"
	if f.rejects != nil {
		driver = "wasm"
	}
	b, err := json.Marshal(sheaf.Node{
		ID: sheaf.NodeID(f.id), Name: name, Region: cmp.Or(f.region, "test"), Datacenter: "dc1", Address: address, Attributes: attributes,
		Resources: sheaf.Resources{CPU: 1000, Memory: 1 << 30, Disk: 1 << 30, Pids: 1000},
		Drivers:   []sheaf.NodeDriver{{Name: driver, Healthy: true}},
		Sources: []sheaf.NodeSource{{Scheme: "file", Root: "/", Shared: true},
			{Scheme: "job", Shared: true}, {Scheme: "https", Root: "*", Shared: true}},
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return b
}

// disconnect closes the client's connection without a goodbye.
func (f *fakeClient) disconnect() {
	f.cancel()
	<-f.closed
}

func (f *fakeClient) update(change func()) {
	f.mu.Lock()
	change()
	f.mu.Unlock()
	select {
	case f.events <- struct{}{}:
	default:
	}
}

func (f *fakeClient) each(e *wire.Executions, do func(execution)) {
	for i, first := range e.First {
		for p := range e.Count[i] {
			do(execution{sheaf.RunID(e.Run), e.Kind, e.Generation, first + p, e.Attempt[i]})
		}
	}
}

func (f *fakeClient) receive(m *wire.FromServer, out chan<- *wire.FromClient) {
	switch b := m.Body.(type) {
	case *wire.FromServer_Run:
		f.update(func() { f.specs[sheaf.RunID(b.Run.Run)] = b.Run })
	case *wire.FromServer_Assign:
		if f.rejects != nil && !f.answerAsModule(b.Assign, out) {
			return
		}
		r := &wire.Results{Run: b.Assign.Run, Generation: b.Assign.Generation, Kind: b.Assign.Kind, Node: f.id, Session: f.session}
		f.update(func() {
			if f.specs[sheaf.RunID(b.Assign.Run)] == nil {
				f.t.Errorf("%s: got an assignment before the spec of its run", f.id)
			}
			f.each(b.Assign, func(w execution) {
				f.assigned[w]++
				if w.kind != wire.Kind_KIND_PARTITION {
					if f.runPhase != nil {
						f.phases.Go(func() { f.runPhase(f, w) })
					}
					return
				}
				if o := f.decide(w); o != 0 {
					addResult(r, w, o)
					r.DurationMs[len(r.DurationMs)-1] = max(f.durationMs, 1)
					if m, ok := f.manifests[w.partition]; ok {
						digest := sha256.Sum256(m)
						copy(r.Digest[len(r.Digest)-len(digest):], digest[:])
					}
				}
			})
		})
		if len(r.Partition) > 0 {
			out <- &wire.FromClient{Body: &wire.FromClient_Results{Results: r}}
		}
	case *wire.FromServer_Kill:
		f.update(func() { f.each(b.Kill, func(w execution) { f.kills[w] = true }) })
	case *wire.FromServer_TakeBack:
		retracted := &wire.Executions{Run: b.TakeBack.Run, Generation: b.TakeBack.Generation}
		f.update(func() {
			for w := range f.assigned {
				if f.isQueued != nil && f.isQueued(w) && string(w.run) == b.TakeBack.Run && !f.retracted[w] &&
					len(retracted.First) < int(b.TakeBack.Most) {
					f.retracted[w] = true
					retracted.First, retracted.Count, retracted.Attempt = append(retracted.First, w.partition), append(retracted.Count, 1),
						append(retracted.Attempt, w.attempt)
				}
			}
		})
		out <- &wire.FromClient{Body: &wire.FromClient_TakenBack{TakenBack: &wire.TakenBack{Id: b.TakeBack.Id, Dropped: retracted}}}
	case *wire.FromServer_Answers:
		f.update(func() {
			for _, v := range b.Answers.Verdict {
				f.verdicts[wire.Verdict(v)]++
			}
		})
	case *wire.FromServer_Expected:
		f.update(func() { f.expected = append(f.expected, b.Expected) })
		if f.reportsMissing {
			out <- &wire.FromClient{Body: &wire.FromClient_Lacking{Lacking: &wire.Lacking{Outputs: b.Expected.Outputs,
				MergeAttempt: b.Expected.MergeAttempt, Reason: "the disk is empty"}}}
		}
	case *wire.FromServer_Fetch:
		fetched := &wire.Fetched{Id: b.Fetch.Id, Kept: b.Fetch.Outputs, Result: b.Fetch.MergeAttempt > 0}
		out <- &wire.FromClient{Body: &wire.FromClient_Fetched{Fetched: fetched}}
	case *wire.FromServer_End:
		run := sheaf.RunID(b.End.Run)
		f.update(func() { f.ended[run] = f.ended[run] || b.End.Delete }) // the end of a run may follow its deletion
	case *wire.FromServer_Guarantees:
		f.update(func() { f.guarantees = b.Guarantees })
	case *wire.FromServer_Lease:
		f.update(func() { f.hasLease = true })
	}
}

// addResult appends a result to the columns.
func addResult(r *wire.Results, w execution, o sheaf.Outcome) {
	r.Partition = append(r.Partition, w.partition)
	r.Attempt = append(r.Attempt, w.attempt)
	r.Outcome = append(r.Outcome, byte(o))
	kind, code := sheaf.FailNone, int32(0)
	if o == sheaf.OutcomeFailed {
		kind, code = sheaf.FailExit, 7
		r.Text = append(r.Text, &wire.Text{Item: uint32(len(r.Partition) - 1), Message: "exit code 7", Stderr: "it broke"})
	}
	r.Failure = append(r.Failure, byte(kind))
	r.ExitCode = append(r.ExitCode, code)
	r.StartedMs = append(r.StartedMs, 1)
	r.DurationMs = append(r.DurationMs, 1)
	r.CpuMs = append(r.CpuMs, 1)
	r.PeakMemoryKib = append(r.PeakMemoryKib, 1)
	digest := [32]byte{byte(w.partition), byte(w.partition >> 8), byte(w.attempt)}
	r.Digest = append(r.Digest, digest[:]...)
}

// await waits until ok returns true.
func (f *fakeClient) await(name string, ok func() bool) {
	f.t.Helper()
	deadline := time.After(waitTimeout)
	for {
		f.mu.Lock()
		good := ok()
		f.mu.Unlock()
		if good {
			return
		}
		select {
		case <-f.events:
		case <-deadline:
			inconclusive.Fatalf(f.t, "timed out waiting for %q on %s; verdicts: %v", name, f.id, f.verdicts)
		}
	}
}

func job(change ...func(*sheaf.Job)) sheaf.Job {
	j := sheaf.Job{
		Name: "test", Type: sheaf.JobBatch, Namespace: "default", Datacenters: []string{"*"}, Priority: 50, Count: 1,
		Isolation: sheaf.IsolationPartition,
		Task:      sheaf.Task{Name: "t", Driver: "mock", Resources: sheaf.Resources{CPU: 100, Memory: 1 << 20, Disk: 1 << 20, Pids: 10}},
		Retry:     sheaf.Retry{Attempts: 3, Backoff: sheaf.BackoffConstant, OtherNode: true},
	}
	for _, c := range change {
		c(&j)
	}
	return j
}

func count(n int) func(*sheaf.Job) { return func(j *sheaf.Job) { j.Count = n } }

func (h *host) submit(t testing.TB, id sheaf.RunID, j sheaf.Job) {
	t.Helper()
	got, err := h.Submit(t.Context(), id, j)
	if err != nil || !got.Created || got.Run.ID != id {
		t.Fatalf("submit %s: got %+v, %v; want a new run", id, got, err)
	}
}

// awaitRun waits until ok returns true for a run.
func (h *host) awaitRun(t testing.TB, id sheaf.RunID, name string, ok func(*state.Run) bool) *state.Run {
	t.Helper()
	deadline := time.After(waitTimeout)
	for {
		r, changed := h.Snapshot().WatchRun(id)
		if r != nil && ok(r) {
			return r
		}
		select {
		case <-changed:
		case <-deadline:
			reason, _ := h.Explain(id, -1)
			inconclusive.Fatalf(t, "timed out waiting for %q; run %s is %+v\n%+v", name, id, r.Stub(), reason)
		}
	}
}

func (h *host) awaitStatus(t testing.TB, id sheaf.RunID, status sheaf.RunStatus) *state.Run {
	t.Helper()
	r := h.awaitRun(t, id, "the run ends", func(r *state.Run) bool { return r.Status.Terminal() })
	if r.Status != status {
		t.Fatalf("run %s: got %s (%s), want %s", id, r.Status, r.Error, status)
	}
	return r
}

// tempDir returns a data directory with its own name.
func tempDir(t testing.TB) string { return filepath.Join(t.TempDir(), "data") }
