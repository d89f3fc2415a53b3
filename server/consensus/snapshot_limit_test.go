package consensus_test

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/consensus"
)

// messageHandler passes the message of each record to a function.
type messageHandler func(message string)

func (messageHandler) Enabled(context.Context, slog.Level) bool        { return true }
func (h messageHandler) WithAttrs([]slog.Attr) slog.Handler            { return h }
func (h messageHandler) WithGroup(string) slog.Handler                 { return h }
func (h messageHandler) Handle(_ context.Context, r slog.Record) error { h(r.Message); return nil }

// TestSnapshotWaitsForTheMachine: a server that restarts with a full log has applied none of it until it hears from a leader. It
// must not try to take snapshots meanwhile, and takes one once the entries are applied.
func TestSnapshotWaitsForTheMachine(t *testing.T) {
	t.Parallel() // it waits for the disk
	first, second := listen(t), listen(t)
	peers := []consensus.Peer{{ID: "a", Address: first.Addr().String()}, {ID: "b", Address: second.Addr().String()}}
	gate := make(chan struct{})
	open := sync.OnceFunc(func() { close(gate) })
	defer open()
	failDial := func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed } // so that it cannot lead
	follower := start(t, options{id: "b", dir: t.TempDir(), listener: second, bootstrapPeers: peers, election: stableElectionTimeout,
		dial: failDial, gate: gate})
	leader := start(t, options{id: "a", listener: first, bootstrapPeers: peers, election: stableElectionTimeout}).awaitLeadership(t)
	for range 20 { // the limit is 16 MiB
		leader.apply(t, strings.Repeat("x", 900<<10))
	}

	crashed := t.TempDir()
	if err := os.CopyFS(crashed, os.DirFS(follower.dir)); err != nil {
		t.Fatal(err)
	}
	campaigning, attempt := make(chan struct{}), sync.Once{}
	campaign := sync.OnceFunc(func() { close(campaigning) })
	start(t, options{id: "b", dir: crashed, dial: failDial, log: messageHandler(func(message string) {
		if strings.Contains(message, "entering candidate state") {
			campaign()
		}
		select {
		case <-campaigning: // it takes a snapshot at shutdown
		default:
			if strings.Contains(message, "take snapshot") {
				attempt.Do(func() { t.Errorf("without a leader: got %q, want no attempt", message) })
			}
		}
	})})
	<-campaigning

	open()
	for deadline := time.Now().Add(waitTimeout); ; <-time.After(time.Millisecond) {
		if found, _ := filepath.Glob(filepath.Join(follower.dir, "raft", "snapshots", "*.snap")); len(found) > 0 {
			return
		} else if time.Now().After(deadline) {
			t.Fatal("got no snapshot of the applied entries, want one")
		}
	}
}
