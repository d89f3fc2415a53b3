package server_test

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/sheaf"
)

// await waits for the effect of an election, or of autopilot.
func await(t *testing.T, name string, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
		if cond() {
			return
		}
		timer := time.NewTimer(20 * time.Millisecond) // the event comes from outside
		<-timer.C
	}
	inconclusive.Fatalf(t, "timed out waiting for: %v", name)
}

// voters returns the IDs of the voters, as h knows them.
func voters(h *host) map[string]bool {
	v := map[string]bool{}
	for _, m := range h.Members() {
		if m.Voter {
			v[m.ID] = true
		}
	}
	return v
}

// skipStabilization makes servers voters as soon as they are healthy.
func skipStabilization(t *testing.T, h *host) {
	t.Helper()
	a := sheaf.DefaultAutopilot()
	a.ServerStabilizationTime = 0
	if _, err := h.SetAutopilot(t.Context(), a, 0); err != nil {
		t.Fatal(err)
	}
}

func sameState(a, b *host) bool {
	x, y := a.Snapshot(), b.Snapshot()
	return x.Index() == y.Index() && x.Digest() == y.Digest()
}

// TestOneServerGrowsToThreeAndBack: a lone server adds two more, which become voters after a while. One leaves and
// comes back, and the leader transfers leadership when it stops. Nothing is lost.
func TestOneServerGrowsToThreeAndBack(t *testing.T) {
	t.Parallel()
	first, pool := startMember(t, serverSpec{name: "a", id: "a", expect: 1})
	<-first.Ready()
	skipStabilization(t, first)
	first.submit(t, "r", job(count(3)))
	if err := first.Leave(t.Context()); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("the only server left: got %v, want Conflict", err)
	}
	join := []string{pool.Address()}
	second, _ := startMember(t, serverSpec{name: "b", id: "b", expect: 1, join: join}) // may bootstrap a cluster, but finds one
	third, _ := startMember(t, serverSpec{name: "c", id: "c", join: join})
	hosts := []*host{first, second, third}
	await(t, "three voters", func() bool { return len(voters(first)) == 3 })
	await(t, "one state", func() bool { return sameState(first, second) && sameState(first, third) })
	if first.Snapshot().Run("r") == nil || first.Tolerance() < 0 {
		t.Errorf("got run %v and tolerance %d, want the run and a tolerance", first.Snapshot().Run("r"), first.Tolerance())
	}
	await(t, "health of all three", func() bool {
		healthy := 0
		for _, m := range first.Members() {
			if m.Health != nil && m.Health.Healthy {
				healthy++
			}
		}
		return healthy == 3 && first.Tolerance() == 1
	})
	if err := first.RemovePeer(t.Context(), "c", false); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("removed a server that is alive: got %v, want Conflict", err)
	}
	if err := first.RemovePeer(t.Context(), "nobody", false); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("removed a server that is not there: got %v, want NotFound", err)
	}

	for err := error(&sheaf.Error{Class: sheaf.Unavailable}); err != nil; { // retry on a machine that is too slow
		err = first.Transfer(t.Context(), "b")
		if sheaf.ClassOf(err) == sheaf.NotLeader { // an earlier attempt succeeded, but the reply was late
			break
		} else if err != nil && sheaf.ClassOf(err) != sheaf.Unavailable {
			t.Fatal(err)
		}
	}
	if awaitLeader(t, hosts) != second {
		t.Error("got another leader after the transfer, want b")
	}
	for err := error(&sheaf.Error{Class: sheaf.Unavailable}); err != nil; {
		if err = second.Leave(t.Context()); err != nil && sheaf.ClassOf(err) != sheaf.Unavailable { // second is the leader
			t.Fatal(err)
		}
	}
	rest := []*host{first, third}
	leader := awaitLeader(t, rest)
	if v := voters(leader); len(v) != 2 || v["b"] {
		t.Errorf("after b left: got voters %v, want a and c", v)
	}
	if err := second.stop(); err != nil {
		t.Error(err)
	}
	leader.submit(t, "s", job(count(3)))
	if err := leader.stop(); err != nil { // transfers leadership: the other server alone has no quorum
		t.Fatal(err)
	}
}

// TestReplacedServers: a server that lost its data replaces its old entry under a new ID, because it has the same
// address. A server that is permanently gone is removed.
func TestReplacedServers(t *testing.T) {
	t.Parallel()
	var hosts []*host
	var pools []*gossip.Pool
	var join []string
	for i := range 3 {
		h, pool := bootstrapDecision(t, i, join)
		hosts, pools = append(hosts, h), append(pools, pool)
		join = []string{pools[0].Address()}
	}
	leader := awaitLeader(t, hosts)
	skipStabilization(t, leader)
	leader.submit(t, "r", job(count(3)))
	var lost, other *host
	for _, h := range hosts {
		switch {
		case h == leader:
			join = []string{pools[slices.Index(hosts, h)].Address()}
		case lost == nil:
			lost = h
		default:
			other = h
		}
	}
	if err := lost.stop(); err != nil {
		t.Fatal(err)
	}
	replacement, _ := startMember(t, serverSpec{name: "s9", id: "anew", expect: 3, join: join, address: lost.address})
	await(t, "the new server replaces the old voter", func() bool {
		v := voters(leader)
		return len(v) == 3 && v["anew"]
	})
	await(t, "one state", func() bool { return sameState(leader, replacement) })

	// A server that is permanently gone, and whose address is not reused, is removed after the configured time.
	a := leader.Snapshot().Operator().Autopilot
	a.DeadServerAfter = sheaf.Duration(time.Millisecond)
	if _, err := leader.SetAutopilot(t.Context(), a, 0); err != nil {
		t.Fatal(err)
	}
	if err := other.stop(); err != nil {
		t.Fatal(err)
	}
	await(t, "the dead server is removed", func() bool { return len(leader.Members()) == 2 && len(voters(leader)) == 2 })
	leader.submit(t, "s", job(count(1)))
}

// zeros is an endless stream of zeros that counts the bytes read.
type zeros struct{ read int }

func (z *zeros) Read(p []byte) (int, error) {
	clear(p)
	z.read += len(p)
	return len(p), nil
}

// TestDirectoryOfAnotherCluster: a server with data of another cluster is not added, and its data does not change. New
// servers go to the cluster that they join.
func TestDirectoryOfAnotherCluster(t *testing.T) {
	t.Parallel()
	dir := tempDir(t)
	foreign, _ := startMember(t, serverSpec{name: "x", id: "x", expect: 1, dir: dir})
	<-foreign.Ready()
	foreign.submit(t, "its-own", job(count(1)))
	cluster := foreign.Snapshot().Cluster()
	if err := foreign.stop(); err != nil {
		t.Fatal(err)
	}
	first, pool := startMember(t, serverSpec{name: "a", id: "a", expect: 1})
	<-first.Ready()
	skipStabilization(t, first)
	second, _ := startMember(t, serverSpec{name: "b", id: "b", join: []string{pool.Address()}})
	await(t, "two voters", func() bool { return len(voters(first)) == 2 })
	foreign, foreignPool := startMember(t, serverSpec{name: "x", id: "x", expect: 1, dir: dir, join: []string{pool.Address()}})
	<-foreign.Ready()
	<-foreignPool.Tried()
	if n := len(foreignPool.ForeignServers()); n == 0 || len(foreignPool.Members()) != 1 {
		t.Errorf("foreign server: got %d rejected servers and members %+v, want some and only itself", n, foreignPool.Members())
	}
	third, _ := startMember(t, serverSpec{name: "c", id: "c", join: []string{pool.Address()}}) // it comes later, and is added
	await(t, "three voters", func() bool { return len(voters(first)) == 3 })
	if v := voters(first); !v["a"] || !v["b"] || !v["c"] {
		t.Errorf("got voters %v, want a, b and c", v)
	}
	if v := voters(foreign); len(v) != 1 || !v["x"] || foreign.Snapshot().Cluster() != cluster || foreign.Snapshot().Run("its-own") == nil {
		t.Errorf("foreign server: got voters %v and cluster %+v, want only x and %+v", v, foreign.Snapshot().Cluster(), cluster)
	}
	for _, h := range []*host{first, second, third} {
		if h.Snapshot().Run("its-own") != nil || h.Snapshot().Cluster() == cluster {
			t.Error("got the state of the foreign server, want it kept out")
		}
	}
}

// TestSnapshotRestore: a restored state replaces the state of all servers, which can restart from it. A corrupt or foreign snapshot changes
// nothing.
func TestSnapshotRestore(t *testing.T) {
	t.Parallel()
	dir := tempDir(t)
	first, pool := startMember(t, serverSpec{name: "a", id: "a", expect: 1, dir: dir})
	<-first.Ready()
	skipStabilization(t, first)
	second, _ := startMember(t, serverSpec{name: "b", id: "b", join: []string{pool.Address()}})
	await(t, "two voters", func() bool { return len(voters(first)) == 2 })
	first.submit(t, "before", job(count(3)))
	var saved bytes.Buffer
	if err := first.SaveSnapshot(t.Context(), &saved); err != nil {
		t.Fatal(err)
	}
	first.submit(t, "after", job(count(3)))

	broken := bytes.Clone(saved.Bytes())
	broken[len(broken)/2] ^= 1
	for name, b := range map[string][]byte{"corrupt": broken, "cut off": saved.Bytes()[:saved.Len()-1], "empty": nil,
		"no snapshot": []byte("{}")} {
		if _, err := first.RestoreSnapshot(t.Context(), bytes.NewReader(b), true); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: got %v, want Invalid", name, err)
		}
	}
	endless := &zeros{}
	if _, err := first.RestoreSnapshot(t.Context(), io.LimitReader(endless, 1<<30), true); sheaf.ClassOf(err) != sheaf.Invalid ||
		endless.read > 1<<20 {
		t.Errorf("after reading %d bytes of zeros: got %v, want Invalid", endless.read, err)
	}
	newer := bytes.Replace(saved.Bytes(), []byte("sheaf-raft-snapshot 1"), []byte("sheaf-raft-snapshot 9"), 1)
	if _, err := first.RestoreSnapshot(t.Context(), bytes.NewReader(newer), true); sheaf.ClassOf(err) != sheaf.Invalid ||
		!strings.Contains(err.Error(), "the file sent was written by a newer version") {
		t.Errorf("of a newer version: got %v, want Invalid", err)
	}
	if first.Snapshot().Run("after") == nil {
		t.Fatal("got a changed state after a rejected snapshot, want it unchanged")
	}
	got, err := first.RestoreSnapshot(t.Context(), bytes.NewReader(saved.Bytes()), false)
	if err != nil || got.Runs != 1 {
		t.Fatalf("restore: got %+v, %v; want one run", got, err)
	}
	await(t, "the state of before, on both", func() bool {
		return first.VerifyRead(t.Context()) == nil && first.Snapshot().Run("after") == nil && first.Snapshot().Run("before") != nil &&
			sameState(first, second)
	})
	first.submit(t, "later", job(count(1)))
	await(t, "what came later, on both", func() bool { return second.Snapshot().Run("later") != nil })
	if err := errors.Join(second.stop(), first.stop()); err != nil {
		t.Fatal(err)
	}

	// Its log now begins after a gap. The other voter is permanently gone, and this one continues alone.
	if _, err := server.Recover(dir, []consensus.Peer{{ID: "a", Address: first.address, Voter: true}},
		slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	restarted, _ := startMember(t, serverSpec{name: "a", id: "a", expect: 1, dir: dir, address: first.address})
	<-restarted.Ready()
	if restarted.Snapshot().Run("later") == nil || len(voters(restarted)) != 1 {
		t.Errorf("got run %v and voters %v, want the run and one voter", restarted.Snapshot().Run("later"), voters(restarted))
	}

	// Another cluster accepts the state only with force, and keeps its own identity.
	other, _ := startMember(t, serverSpec{name: "x", id: "x", expect: 1})
	<-other.Ready()
	own := other.Snapshot().Cluster()
	if _, err := other.RestoreSnapshot(t.Context(), bytes.NewReader(saved.Bytes()), false); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("a snapshot of another cluster: got %v, want Conflict", err)
	}
	if _, err := other.RestoreSnapshot(t.Context(), bytes.NewReader(saved.Bytes()), true); err != nil {
		t.Fatal(err)
	}
	if s := other.Snapshot(); s.Cluster() != own || s.Run("before") == nil {
		t.Errorf("got cluster %+v, want %+v; got run %v, want it restored", s.Cluster(), own, s.Run("before"))
	}
}

// TestCorruptServerIsReset: a voter with a corrupt log reports the command to reset it. After the reset it is one
// of three servers again, with the same state.
func TestCorruptServerIsReset(t *testing.T) {
	t.Parallel()
	leader, pool := startMember(t, serverSpec{name: "a", id: "a", expect: 1})
	<-leader.Ready()
	skipStabilization(t, leader)
	join := []string{pool.Address()}
	dir := tempDir(t)
	corrupt, _ := startMember(t, serverSpec{name: "b", id: "b", join: join, dir: dir})
	startMember(t, serverSpec{name: "c", id: "c", join: join})
	await(t, "three voters", func() bool { return len(voters(leader)) == 3 })
	leader.submit(t, "r", job(count(3)))
	await(t, "one state", func() bool { return sameState(leader, corrupt) })
	if err := corrupt.stop(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "raft", "log.db")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[40] ^= 1 // in the first page
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	broken, _ := startMember(t, serverSpec{name: "b", id: "b", join: join, dir: dir, address: corrupt.address})
	err = <-broken.done
	broken.done <- err
	var withField *sheaf.Error
	if !errors.As(err, &withField) || !strings.Contains(withField.Hint, "agent operator raft reset -data-dir") ||
		!strings.Contains(withField.Msg, path) {
		t.Fatalf("got %v, want an error with the path and the reset command", err)
	}
	if _, err := consensus.Reset(dir, "b2", false); err != nil {
		t.Fatal(err)
	}
	replacement, _ := startMember(t, serverSpec{name: "b", id: "b2", join: join, dir: dir, address: corrupt.address})
	await(t, "it votes again, and the old one does not", func() bool { v := voters(leader); return len(v) == 3 && v["b2"] })
	await(t, "one state", func() bool { return sameState(leader, replacement) })

	alone := tempDir(t)
	x, _ := startMember(t, serverSpec{name: "x", id: "x", expect: 1, dir: alone})
	<-x.Ready()
	if err := x.stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := consensus.Reset(alone, "x2", false); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("the only server was reset: got %v, want Conflict", err)
	}
}
