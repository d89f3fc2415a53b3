package server_test

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/sheaf"
)

// TestCopiedServer: a server with a copy of another one's data directory must not silently replace it, so that
// both count as one voter in turn. A server whose directory was only moved continues at its new address.
func TestCopiedServer(t *testing.T) {
	t.Parallel()
	leader, pool := startMember(t, serverSpec{name: "a", id: "a", expect: 1})
	<-leader.Ready()
	skipStabilization(t, leader)
	join := []string{pool.Address()}
	dir, copied := tempDir(t), tempDir(t)
	second, _ := startMember(t, serverSpec{name: "b", id: "b", join: join, dir: dir})
	third, _ := startMember(t, serverSpec{name: "c", id: "c", join: join})
	await(t, "three voters", func() bool { return len(voters(leader)) == 3 })
	servesAt := func(address string) func() bool {
		return func() bool {
			for _, m := range leader.Members() {
				if m.ID == "b" {
					return m.Address == address && m.Voter && m.Alive
				}
			}
			return false
		}
	}

	if err := second.stop(); err != nil {
		t.Fatal(err)
	}
	second, _ = startMember(t, serverSpec{name: "moved", id: "b", join: join, dir: dir})
	await(t, "the server is followed to its new address", servesAt(second.address))
	// A copy looks for the original at this address if gossip does not list the original yet.
	await(t, "the server has recorded its new address", func() bool { return consensus.LastAddress(dir, "b") == second.address })

	if err := second.stop(); err != nil {
		t.Fatal(err)
	}
	another := tempDir(t)
	if err := errors.Join(os.CopyFS(copied, os.DirFS(dir)), os.CopyFS(another, os.DirFS(dir))); err != nil {
		t.Fatal(err)
	}
	second, _ = startMember(t, serverSpec{name: "moved", id: "b", join: join, dir: dir, address: second.address})
	await(t, "the server is back", func() bool { // the leader may not have noticed that it was away
		address, _ := second.Leader()
		return address != "" && servesAt(second.address)()
	})
	sameDir, _ := startMember(t, serverSpec{name: "again", id: "b", join: join, dir: dir})
	err := <-sameDir.done
	sameDir.done <- err
	if err == nil || !strings.Contains(err.Error(), "in use by another agent") {
		t.Errorf("second agent with the same directory: got %v, want an error that it is in use", err)
	}
	if _, err := consensus.ReadIdentity(nil, dir, "b", "test"); err != nil {
		t.Errorf("directory after the second agent: got %v, want it intact", err)
	}
	clone, _ := startMember(t, serverSpec{name: "clone", id: "b", join: join, dir: copied})
	err = <-clone.done
	clone.done <- err
	var apiErr *sheaf.Error
	// Until gossip has spread the original's name, the copy knows only its ID.
	original := regexp.MustCompile("is a copy of that of server (moved|b) at " + regexp.QuoteMeta(second.address))
	if !errors.As(err, &apiErr) || !original.MatchString(apiErr.Msg) || !strings.Contains(apiErr.Hint, "agent operator raft reset") {
		t.Fatalf("copy: got %v, want an error that names the original", err)
	}
	leader.submit(t, "r", job(count(1)))
	if !servesAt(second.address)() || len(voters(leader)) != 3 {
		t.Errorf("got servers %+v, want three voters including the original", leader.Members())
	}

	// The original is briefly away, for example for an upgrade: the copy must not replace it.
	await(t, "the leader has heard how far the original is", func() bool {
		return slices.ContainsFunc(leader.Members(), func(m server.Member) bool {
			return m.ID == "b" && m.Health != nil && m.Health.LastIndex >= leader.Snapshot().Index()
		})
	})
	if err := second.stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := consensus.ReadIdentity(nil, copied, "b", "test"); !errors.Is(err, consensus.ErrForeign) {
		t.Errorf("copy while the original is down: got %v, want ErrForeign", err)
	}
	older, _ := startMember(t, serverSpec{name: "older", id: "b", join: join, dir: another})
	await(t, "an older copy is seen", func() bool {
		return slices.ContainsFunc(leader.Members(), func(m server.Member) bool { return m.Name == "older" })
	})
	leader.submit(t, "s", job(count(1)))
	if servesAt(older.address)() {
		t.Error("got the original replaced by an older copy, want it kept")
	}
	if err := older.stop(); err != nil {
		t.Fatal(err)
	}
	second, _ = startMember(t, serverSpec{name: "moved", id: "b", join: join, dir: dir, address: second.address})
	if _, err := consensus.Reset(copied, "d", false); err != nil {
		t.Fatal(err)
	}
	clone, _ = startMember(t, serverSpec{name: "clone", id: "d", join: join, dir: copied})
	await(t, "the copy is a server of its own", func() bool { v := voters(leader); return len(v) == 4 && v["b"] && v["d"] })
	await(t, "one state", func() bool { return sameState(leader, second) && sameState(leader, third) && sameState(leader, clone) })
}
