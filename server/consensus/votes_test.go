package consensus_test

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// logWatcher is a log handler that waits for a message.
type logWatcher struct {
	slog.Handler
	want string
	seen chan struct{} // of size 1
}

func (e logWatcher) Enabled(context.Context, slog.Level) bool { return true }

func (e logWatcher) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, e.want) {
		select {
		case e.seen <- struct{}{}:
		default:
		}
	}
	return nil
}

// TestReplacementServerVoteIsIgnored: one of three servers is behind, one is down, and the third returns at its old address
// with a new disk. The empty server must not vote in its predecessor's name: the server that is behind would lead, and
// acknowledged entries would be lost.
func TestReplacementServerVoteIsIgnored(t *testing.T) {
	t.Parallel() // it waits for elections
	members := startThree(t)
	leader := awaitLeader(t, members)
	leader.apply(t, "first")
	optionsByMember := map[*member]options{}
	var behind, replaced *member
	for _, m := range members {
		optionsByMember[m] = options{dir: m.dir, id: m.id}
		switch {
		case m == leader:
		case behind == nil:
			behind = m
		default:
			replaced = m
		}
	}
	stop := func(m *member) {
		t.Helper()
		if err := m.stop(); err != nil {
			t.Fatal(err)
		}
	}
	restart := func(m *member, o options) *member {
		t.Helper()
		l, err := net.Listen("tcp", m.address)
		if err != nil {
			t.Fatal(err)
		}
		o.listener = l
		return start(t, o)
	}
	stop(behind)
	leader.apply(t, "second")
	stop(replaced)
	stop(leader) // there is no server left to transfer leadership to

	restart(replaced, options{dir: t.TempDir(), id: "successor", awaitJoin: true})
	warning := logWatcher{Handler: slog.DiscardHandler, want: "ignoring the vote of a server that replaced another",
		seen: make(chan struct{}, 1)}
	o := optionsByMember[behind]
	o.log = warning
	behind = restart(behind, o)
	select {
	case <-warning.seen:
	case <-behind.terms:
		t.Fatal("got the lagging server as leader, want the empty server's vote ignored")
	case <-time.After(waitTimeout):
		inconclusive.Fatalf(t, "timed out waiting for a vote request")
	}
	restarted := restart(leader, optionsByMember[leader]).awaitLeadership(t)
	restarted.apply(t, "third")
	var got []string
	for _, c := range restarted.machine.all() {
		got = append(got, string(c))
	}
	if want := []string{"first", "second", "third"}; !slices.Equal(got, want) {
		t.Errorf("got log %v, want %v", got, want)
	}
}
