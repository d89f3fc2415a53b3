package consensus_test

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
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
	at := map[*member]options{}
	var behind, replaced *member
	for _, m := range members {
		at[m] = options{dir: m.dir, id: m.id}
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
	again := func(m *member, o options) *member {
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
	stop(leader) // there is no server left to take over leadership

	again(replaced, options{dir: t.TempDir(), id: "successor", awaitJoin: true})
	refused := logWatcher{Handler: slog.DiscardHandler, want: "ignoring the vote of a server that replaced another", seen: make(chan struct{}, 1)}
	o := at[behind]
	o.log = refused
	behind = again(behind, o)
	select {
	case <-refused.seen:
	case <-behind.terms:
		t.Fatal("the server that is behind leads by the vote of an empty one")
	case <-time.After(waitTimeout):
		t.Fatal("nobody was asked for a vote")
	}
	back := again(leader, at[leader]).awaitLeadership(t)
	back.apply(t, "third")
	var got []string
	for _, c := range back.machine.all() {
		got = append(got, string(c))
	}
	if want := []string{"first", "second", "third"}; !slices.Equal(got, want) {
		t.Errorf("the log has %v, want %v", got, want)
	}
}
