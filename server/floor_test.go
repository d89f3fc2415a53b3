package server_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/newlevel"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// TestClientBelowFloor: the rejection has a code after which clients retry, and leaves no node behind.
func TestClientBelowFloor(t *testing.T) {
	h := startHost(t, "", "")
	conn, err := wire.Dialer{}.Server(h.address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	outdated := newFakeClient(t, h, "a", never)
	outdated.level = level.Floor - 1
	for _, node := range [][]byte{outdated.describe("a", "127.0.0.1:1"), []byte(`{"id":"a","name":"a","region":"test"}`)} {
		_, err := wire.NewServersClient(conn).Register(t.Context(), &wire.RegisterRequest{NodeJson: node, BootId: "b"})
		want := fmt.Sprint("needs level ", level.Floor)
		if status.Code(err) != codes.AlreadyExists || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want AlreadyExists with %q", node, err, want)
		}
	}
	if n := h.Snapshot().Node("a"); n != nil {
		t.Errorf("got the node %+v, want none", n)
	}
}

// TestClientAtFloor: a client of the last release gets the jobs that it supports, and no others.
func TestClientAtFloor(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", succeed)
	f.level = level.Floor
	f.connect(nil)
	h.submit(t, "new", job(newlevel.Use))
	h.submit(t, "plain", job(count(10)))
	h.awaitStatus(t, "plain", sheaf.RunSucceeded)
	await(t, "the run waits for a newer client", func() bool {
		e, err := h.Explain("new", -1)
		return err == nil && strings.Contains(fmt.Sprint(e.Summary), "does not support this job: upgrade it")
	})
	if n := assignedCount(f, "new"); n > 0 {
		t.Errorf("got %d assigned executions, want 0", n)
	}
}

// TestLevelWaitsForClients: the level rose with the last server, so that new jobs waited for the first upgraded client.
func TestLevelWaitsForClients(t *testing.T) {
	dir := tempDir(t)
	h := startHost(t, dir, "", func(c *server.Config) { c.MaxLevel = new(level.Floor) })
	old := newFakeClient(t, h, "old", succeed)
	old.level = level.Floor
	old.connect(nil)
	h.stop()

	h = startHost(t, dir, h.address)
	old.connect(nil)
	h.submit(t, "plain", job(count(3)))
	h.awaitStatus(t, "plain", sheaf.RunSucceeded)
	_, err := h.Submit(t.Context(), "new", job(newlevel.Use))
	if l := h.Levels(); l.Level != level.Floor || len(l.Clients) != 1 || err == nil || !strings.Contains(err.Error(), "by client old") {
		t.Fatalf("got %+v and %v, want the floor, held back by the client", l, err)
	}
	old.level = level.Newest
	old.connect(nil)
	await(t, "the newest level", func() bool { return h.Snapshot().Level() == level.Newest })
}

// TestJobNeedsTheLevel: what the last release cannot read is rejected before it is logged, with the servers that hold the level back.
func TestJobNeedsTheLevel(t *testing.T) {
	h := startHost(t, "", "", func(c *server.Config) { c.MaxLevel = new(level.Floor) })
	before := h.Snapshot().Index()
	_, err := h.Submit(t.Context(), "r", job(newlevel.Use))
	want := fmt.Sprintf("need level %d of the log, and it is at level %d, held back by ", level.Newest, level.Floor)
	if sheaf.ClassOf(err) != sheaf.Conflict || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want Conflict with %q", err, want)
	}
	if now := h.Snapshot().Index(); now != before {
		t.Errorf("got %d new entries, want 0", now-before)
	}
}
