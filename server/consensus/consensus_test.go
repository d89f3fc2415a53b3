package consensus_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/testkit/leaktest"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/sheaf"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// waitTimeout limits the wait for events that take milliseconds, or as long as an election.
const waitTimeout = time.Minute

// recordingMachine is a Machine that keeps every command, in order.
type recordingMachine struct {
	mu       sync.Mutex
	commands [][]byte
	haltAt   []byte        // a command that halts the machine
	gate     chan struct{} // if not nil, Apply waits until it is closed
}

func (l *recordingMachine) Apply(index uint64, command []byte) (any, error) {
	if l.gate != nil {
		<-l.gate
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.haltAt != nil && bytes.Equal(command, l.haltAt) {
		return nil, errors.New("unknown command")
	}
	l.commands = append(l.commands, bytes.Clone(command))
	return len(l.commands), nil
}

type commandImage [][]byte

func (p commandImage) WriteTo(w io.Writer) (int64, error) { return 0, json.NewEncoder(w).Encode(p) }

func (l *recordingMachine) Image() (consensus.Image, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return commandImage(l.commands[:len(l.commands):len(l.commands)]), nil
}

func (l *recordingMachine) Restore(r io.Reader) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commands = nil
	return json.NewDecoder(r).Decode(&l.commands)
}

func (l *recordingMachine) all() [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.commands[:len(l.commands):len(l.commands)]
}

// member is a server with its mux.
type member struct {
	*consensus.Node
	machine *recordingMachine

	id, dir, address string

	terms  chan uint64 // terms of which it became the leader
	cancel context.CancelFunc
	done   chan error
	once   sync.Once
	err    error
}

// stop ends the server and returns the result of Run.
func (m *member) stop() error {
	m.once.Do(func() { m.cancel(); m.err = <-m.done })
	return m.err
}

type options struct {
	configure      func(*consensus.Config)
	dir            string
	listener       net.Listener
	bootstrapPeers []consensus.Peer
	id             string
	haltOn         string
	gate           chan struct{} // see ledger
	election       time.Duration
	awaitJoin      bool // for a cluster to add it
	log            slog.Handler
	dial           func(ctx context.Context, address string) (net.Conn, error)
}

func identity(t *testing.T, dir, id string) consensus.Identity {
	t.Helper()
	if dir == "" {
		return consensus.Identity{Server: id, Region: "test"}
	}
	identity, err := consensus.ReadIdentity(nil, dir, id, "test")
	if err != nil {
		t.Fatal(err)
	}
	return identity
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func start(t *testing.T, o options) *member {
	t.Helper()
	if o.listener == nil {
		o.listener = listen(t)
	}
	if o.id == "" {
		o.id = "one"
	}
	mux := wire.NewMux(o.listener)
	m := &member{machine: &recordingMachine{gate: o.gate}, id: o.id, dir: o.dir, address: o.listener.Addr().String(),
		terms: make(chan uint64, 16),
		done:  make(chan error, 1)}
	if o.haltOn != "" {
		m.machine.haltAt = []byte(o.haltOn)
	}
	c := consensus.Config{
		Identity: identity(t, o.dir, o.id), DataDir: o.dir, Address: o.listener.Addr().String(), Listener: mux.Raft(),
		Machine: m.machine, Logger: slog.New(slog.DiscardHandler), Election: o.election, Dial: o.dial,
		Lead: func(ctx context.Context, term uint64) error {
			m.terms <- term
			<-ctx.Done()
			return ctx.Err()
		},
	}
	if o.log != nil {
		c.Logger = slog.New(o.log)
	}
	if o.awaitJoin {
		c.BootstrapPeers = func(ctx context.Context) ([]consensus.Peer, error) { <-ctx.Done(); return nil, ctx.Err() }
	}
	if o.bootstrapPeers != nil {
		c.BootstrapPeers = func(context.Context) ([]consensus.Peer, error) { return o.bootstrapPeers, nil }
	}
	if o.configure != nil {
		o.configure(&c)
	}
	node, err := consensus.New(c)
	if err != nil {
		t.Fatal(err)
	}
	m.Node = node
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	muxed := make(chan error, 1)
	muxCtx, stopMux := context.WithCancel(context.Background())
	go func() { muxed <- mux.Run(muxCtx) }()
	go func() {
		err := node.Run(ctx)
		stopMux()
		m.done <- errors.Join(err, <-muxed)
	}()
	t.Cleanup(func() { m.stop() })
	return m
}

// awaitLeadership waits until m leads.
func (m *member) awaitLeadership(t *testing.T) *member {
	t.Helper()
	select {
	case <-m.terms:
	case err := <-m.done:
		m.done <- err
		t.Fatalf("got Run to return %v, want the server to lead", err)
	case <-time.After(waitTimeout):
		inconclusive.Fatalf(t, "timed out waiting for the server to lead")
	}
	return m
}

// awaitLeaderAddress waits until m knows the leader: the other servers are a majority without m.
func (m *member) awaitLeaderAddress(t *testing.T, leader string) {
	t.Helper()
	deadline := time.After(waitTimeout)
	for {
		changed := m.Changed()
		if address, _ := m.Leader(); address == leader {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			inconclusive.Fatalf(t, "timed out waiting for a follower to learn of the leader at %s", leader)
		}
	}
}

func (m *member) apply(t *testing.T, command string) {
	t.Helper()
	if _, _, err := m.Apply(t.Context(), []byte(command)); err != nil {
		t.Fatalf("apply %q: %v", command, err)
	}
}

func commands(from, to int) [][]byte {
	var c [][]byte
	for i := from; i < to; i++ {
		c = append(c, binary.BigEndian.AppendUint32([]byte("command "), uint32(i)))
	}
	return c
}

func TestAloneInMemory(t *testing.T) {
	m := start(t, options{}).awaitLeadership(t)
	reply, index, err := m.Apply(t.Context(), []byte("a"))
	if err != nil || reply != 1 || index == 0 {
		t.Fatalf("Apply: got reply %v at index %d (%v), want 1 at a nonzero index", reply, index, err)
	}
	if err := m.VerifyLeader(t.Context()); err != nil {
		t.Errorf("VerifyLeader: got %v, want no error", err)
	}
	if a, self := m.Leader(); !self || a == "" {
		t.Errorf("got leader %q (self: %t), want this server", a, self)
	}
	if err := m.stop(); err != nil {
		t.Errorf("Run: got %v, want no error", err)
	}
	if _, _, err := m.Apply(t.Context(), []byte("b")); sheaf.ClassOf(err) != sheaf.Unavailable {
		t.Errorf("Apply after shutdown: got %v, want Unavailable", err)
	}
}

func TestRestartKeepsEverything(t *testing.T) {
	dir := t.TempDir()
	m := start(t, options{dir: dir}).awaitLeadership(t)
	want := commands(0, 200)
	for _, c := range want {
		m.apply(t, string(c))
	}
	if err := m.SetCluster("c0ffee"); err != nil {
		t.Fatal(err)
	}
	if err := m.stop(); err != nil {
		t.Fatal(err)
	}
	m = start(t, options{dir: dir}).awaitLeadership(t)
	if got := m.machine.all(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("after a restart: got %d commands, want the same %d", len(got), len(want))
	}
	if err := m.SetCluster("decade"); !errors.Is(err, consensus.ErrForeign) {
		t.Errorf("SetCluster with another ID: got %v, want ErrForeign", err)
	}
}

// Snapshots limit the size of the log, preserve the state, and do not block the FSM.
func TestSnapshotsBoundTheLog(t *testing.T) {
	t.Parallel() // it waits for the disk
	dir := t.TempDir()
	m := start(t, options{dir: dir}).awaitLeadership(t)
	big := bytes.Repeat([]byte("x"), 60<<10)
	for i := range 700 { // 42 MB; the limit is 16
		binary.BigEndian.PutUint32(big, uint32(i))
		m.apply(t, string(big))
	}
	if err := m.stop(); err != nil {
		t.Fatal(err)
	}
	found, err := filepath.Glob(filepath.Join(dir, "raft", "snapshots", "*.snap"))
	if err != nil || len(found) == 0 || len(found) > 2 {
		t.Fatalf("got snapshots %v (%v), want one or two", found, err)
	}
	m = start(t, options{dir: dir}).awaitLeadership(t)
	got := m.machine.all()
	if len(got) != 700 || binary.BigEndian.Uint32(got[699]) != 699 {
		t.Errorf("got %d restored commands, want 700 in order", len(got))
	}
}

func TestHaltedMachineStopsServer(t *testing.T) {
	dir := t.TempDir()
	m := start(t, options{dir: dir, haltOn: "from the future"}).awaitLeadership(t)
	m.apply(t, "a")
	if _, _, err := m.Apply(t.Context(), []byte("from the future")); err == nil {
		t.Error("halting command: got no error, want one")
	}
	select {
	case err := <-m.done:
		if err == nil {
			t.Error("Run: got no error, want the cause of the halt")
		}
		m.done <- nil
	case <-time.After(waitTimeout):
		inconclusive.Fatalf(t, "timed out waiting for the server to stop after its machine halted")
	}
}

// stableElectionTimeout is longer than a loaded machine stalls, so that the leader changes only when a test causes it.
const stableElectionTimeout = 3 * time.Second

// startThree starts three servers that bootstrap a cluster together.
func startThree(t *testing.T) []*member {
	t.Helper()
	var peers []consensus.Peer
	var listeners []net.Listener
	for i := range 3 {
		l := listen(t)
		listeners = append(listeners, l)
		peers = append(peers, consensus.Peer{ID: fmt.Sprint("s", i), Address: l.Addr().String()})
	}
	var members []*member
	for i, l := range listeners {
		members = append(members,
			start(t,
				options{dir: t.TempDir(), listener: l, id: fmt.Sprint("s", i), bootstrapPeers: peers, election: stableElectionTimeout}))
	}
	return members
}

// awaitLeader returns the member that leads.
func awaitLeader(t *testing.T, members []*member) *member {
	t.Helper()
	deadline := time.After(waitTimeout)
	for {
		changed := members[0].Changed()
		for _, m := range members {
			select {
			case <-m.terms:
				return m
			default:
			}
		}
		select {
		case <-changed:
		case <-time.After(20 * time.Millisecond):
		case <-deadline:
			inconclusive.Fatalf(t, "timed out waiting for a leader")
		}
	}
}

func TestLeaderFailover(t *testing.T) {
	t.Parallel() // it waits for elections
	members := startThree(t)
	leader := awaitLeader(t, members)
	want := commands(0, 100)
	for _, c := range want {
		leader.apply(t, string(c))
	}
	var rest []*member
	for _, m := range members {
		if m != leader {
			rest = append(rest, m)
			address, _ := leader.Leader()
			m.awaitLeaderAddress(t, address)
			_, _, err := m.Apply(t.Context(), []byte("no"))
			var le *consensus.LeaderError
			if sheaf.ClassOf(err) != sheaf.NotLeader || !errors.As(err, &le) || le.Address != address {
				t.Errorf("Apply on a follower: got %v, want NotLeader with the leader's address", err)
			}
		}
	}
	if err := leader.stop(); err != nil {
		t.Fatal(err)
	}
	next := awaitLeader(t, rest)
	more := commands(100, 150)
	for _, c := range more {
		next.apply(t, string(c))
	}
	if got := next.machine.all(); fmt.Sprint(got) != fmt.Sprint(append(want, more...)) {
		t.Errorf("new leader: got %d commands, want 150 in order", len(got))
	}
	// Without a quorum, writes fail instead of hanging.
	for _, m := range rest {
		if m != next {
			m.stop()
		}
	}
	for {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		_, _, err := next.Apply(ctx, []byte("lost"))
		cancel()
		if class := sheaf.ClassOf(err); class == sheaf.Unavailable || class == sheaf.NotLeader {
			break
		} else if err != nil {
			t.Fatalf("Apply without a quorum: got %v, want Unavailable or NotLeader", err)
		}
	}
}

// TestRestartWithoutQuorum: a server that restarts without the others does not answer reads as if the cluster were
// empty.
func TestRestartWithoutQuorum(t *testing.T) {
	t.Parallel() // it waits for elections
	members := startThree(t)
	leader := awaitLeader(t, members)
	leader.apply(t, "one")
	if err := leader.AwaitCatchUp(t.Context()); err != nil {
		t.Errorf("the leader: got %v, want no error", err)
	}
	for _, m := range members {
		if err := m.stop(); err != nil {
			t.Fatal(err)
		}
	}
	alone := start(t, options{dir: leader.dir, id: leader.id})
	for alone.RaftStats() == nil {
		<-time.After(time.Millisecond)
	}
	if alone.AwaitCatchUp(t.Context()) == nil {
		t.Error("AwaitCatchUp without a quorum: got no error, want one")
	}
}

func TestForeignDirectory(t *testing.T) {
	dir := t.TempDir()
	if _, err := consensus.ReadIdentity(nil, dir, "one", "eu"); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "raft", "identity.json")
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ id, region string }{{"one", "us"}, {"two", "eu"}} {
		if _, err := consensus.ReadIdentity(nil, dir, c.id, c.region); !errors.Is(err, consensus.ErrForeign) {
			t.Errorf("as %s in %s: got %v, want ErrForeign", c.id, c.region, err)
		}
	}
	if identity, err := consensus.ReadIdentity(nil, dir, "", "eu"); err != nil || identity.Server != "one" {
		t.Errorf("as the owner: got %+v (%v), want server one", identity, err)
	}
	newer := bytes.Replace(before, []byte(`"format":1`), []byte(`"format":99`), 1)
	if err := os.WriteFile(path, newer, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := consensus.ReadIdentity(nil, dir, "", "eu"); !errors.Is(err, consensus.ErrForeign) {
		t.Errorf("newer format: got %v, want ErrForeign", err)
	}
	if after, _ := os.ReadFile(path); !bytes.Equal(after, newer) {
		t.Error("got a modified identity file, want it unchanged")
	}
}

func TestDirectoryInUse(t *testing.T) {
	dir := t.TempDir()
	start(t, options{dir: dir}).awaitLeadership(t)
	second := start(t, options{dir: dir})
	if err := <-second.done; sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("second server on the same directory: got %v, want Conflict", err)
	}
	second.done <- nil
}
