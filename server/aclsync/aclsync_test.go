package aclsync

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// cluster is a state machine without servers.
type cluster struct {
	t     *testing.T
	m     *fsm.Machine
	index uint64
}

func newCluster(t *testing.T, id string) *cluster {
	c := &cluster{t: t, m: fsm.New(state.New(&state.MemoryChunks{}))}
	c.apply(fsm.NewCommand(&fsm.Bootstrap{ClusterId: id}))
	c.apply(fsm.NewCommand(&fsm.RaiseLevel{Level: level.Newest}))
	return c
}

func (c *cluster) snap() *state.Snapshot { return c.m.Store().Snapshot() }

func (c *cluster) apply(x *fsm.Command) {
	c.t.Helper()
	b, err := fsm.Encode(x)
	if err != nil {
		c.t.Fatal(err)
	}
	c.index++
	if r, err := c.m.Apply(c.index, b); err != nil || r.Err != nil {
		c.t.Fatal(err, r.Err)
	}
}

func (c *cluster) write(w *fsm.WriteACL) {
	c.t.Helper()
	c.apply(fsm.NewCommand(w))
}

func (c *cluster) token(accessor string, global bool) {
	c.t.Helper()
	d := sha256.Sum256([]byte(accessor))
	c.write(&fsm.WriteACL{PutTokens: []*fsm.ACLToken{{Accessor: accessor, SecretSha256: d[:], Policies: []string{"p0"}, Global: global}}})
}

// TestChangesFitIntoTheLog: rules of any size and number are copied in entries of the log, tokens after their policies.
func TestChangesFitIntoTheLog(t *testing.T) {
	remote, local := newCluster(t, "there"), newCluster(t, "here")
	long := "node {}" + strings.Repeat(" ", acl.MaxRules-7)
	for i := range 20 {
		rules := long
		if i%2 == 0 {
			rules = "node {}"
		}
		remote.write(&fsm.WriteACL{PutPolicies: []*fsm.ACLPolicy{{Name: fmt.Sprint("p", i), Rules: rules}}})
	}
	for i := range 500 {
		remote.token(fmt.Sprintf("t%03d", i), i != 7)
	}
	follow := func(changes *wire.AccessChanges) {
		t.Helper()
		local.apply(fsm.NewCommand(&fsm.FollowAccess{Cluster: "there", Changes: changes}))
	}
	follow(nil)
	known, err := parseHello(followerHello(local.snap()))
	if err != nil {
		t.Fatal(err)
	}
	all := known.diff(remote.snap())
	for _, changes := range all {
		if len(changes.PutTokens) > 0 && local.snap().Policy("p0") == nil {
			t.Error("got a token before its policy, want the policy first")
		}
		follow(changes)
	}
	if len(all) < 12 || len(all) > 40 {
		t.Errorf("got %d entries, want 12 to 40", len(all))
	}
	if n := len(slices.Collect(local.snap().Tokens())); n != 499 || local.snap().Token("t007") != nil ||
		len(local.snap().Policy("p1").Rules) != len(long) {
		t.Errorf("got %d tokens, want the 499 global ones, and complete policies", n)
	}

	// A follower that restarts gets only the differences.
	remote.write(&fsm.WriteACL{DeletePolicies: []string{"p1"}, DeleteTokens: []string{"t001"}})
	remote.token("new", true)
	if known, err = parseHello(followerHello(local.snap())); err != nil {
		t.Fatal(err)
	}
	all = known.diff(remote.snap())
	if len(all) != 1 || !slices.Equal(all[0].DeletePolicies, []string{"p1"}) || !slices.Equal(all[0].DeleteTokens, []string{"t001"}) ||
		len(all[0].PutTokens) != 1 || len(all[0].PutPolicies) != 0 {
		t.Errorf("got changes %v, want one message that deletes p1 and t001 and adds one token", all)
	}
	if all = known.diff(remote.snap()); len(all) != 0 {
		t.Errorf("second diff: got %v, want no changes", all)
	}
	if _, err := parseHello(&wire.AccessFollower{Names: []string{"policy/x"}, Digests: []byte("short")}); err == nil {
		t.Error("wrong number of digests: got no error, want one")
	}
}

// TestClosedNamespaces: a namespace that was deleted in the authoritative region is deleted once nothing here uses it.
func TestClosedNamespaces(t *testing.T) {
	c := newCluster(t, "here")
	f := &Follower{Snapshot: c.snap, Apply: func(_ context.Context, x *fsm.FollowAccess) error {
		c.apply(fsm.NewCommand(x))
		return nil
	}}
	secret := func(op fsm.WriteSecret_What) {
		c.apply(fsm.NewCommand(&fsm.WriteSecret{What: op, Namespace: "lab", Name: "key",
			Sealed: []byte("x")}))
	}
	for _, x := range []*fsm.FollowAccess{
		{Cluster: "there"},
		{Cluster: "there", Changes: &wire.AccessChanges{PutNamespaces: []*wire.SharedNamespace{{Name: "lab"}}}},
	} {
		if err := f.Apply(t.Context(), x); err != nil {
			t.Fatal(err)
		}
	}
	secret(fsm.WriteSecret_WHAT_PUT)
	if err := f.Apply(t.Context(),
		&fsm.FollowAccess{Cluster: "there", Changes: &wire.AccessChanges{DeleteNamespaces: []string{"lab"}}}); err != nil {
		t.Fatal(err)
	}
	previous := c.index
	if err := f.reapClosed(t.Context()); err != nil || c.index != previous || !c.snap().Namespace("lab").Closed {
		t.Errorf("while in use: got %v and namespace %+v, want it closed and no new entry", err, c.snap().Namespace("lab"))
	}
	secret(fsm.WriteSecret_WHAT_DELETE)
	if err := f.reapClosed(t.Context()); err != nil || c.snap().Namespace("lab") != nil {
		t.Errorf("once unused: got %v and namespace %+v, want it deleted", err, c.snap().Namespace("lab"))
	}
}

// TestLaterVersions: fields that only later versions know do not get into the log, where they would halt every server.
func TestLaterVersions(t *testing.T) {
	c := newCluster(t, "here")
	follow := func(changes *wire.AccessChanges) {
		c.apply(fsm.NewCommand(&fsm.FollowAccess{Cluster: "there", Changes: changes}))
	}
	follow(nil)
	later := protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1)
	p := &wire.SharedPolicy{Name: "p", Rules: "node {}"}
	p.ProtoReflect().SetUnknown(later)
	changes := &wire.AccessChanges{PutPolicies: []*wire.SharedPolicy{p}}
	changes.ProtoReflect().SetUnknown(later)
	changes, err := discardUnknown(changes)
	if err != nil {
		t.Fatal(err)
	}
	follow(changes)
	if c.snap().Policy("p") == nil {
		t.Error("got no policy, want p")
	}
}
