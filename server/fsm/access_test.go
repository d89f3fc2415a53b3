package fsm_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// writeACL reads the part of a line after "acl". A token's secret is its accessor.
func (s *script) writeACL(f []string) *fsm.WriteACL {
	s.t.Helper()
	token := func(accessor string) *fsm.ACLToken {
		d := sha256.Sum256([]byte(accessor))
		return &fsm.ACLToken{Accessor: accessor, SecretSha256: d[:]}
	}
	switch f[0] {
	case "bootstrap":
		x := token(f[1])
		x.Management = true
		w := &fsm.WriteACL{Bootstrap: true, PutTokens: []*fsm.ACLToken{x}}
		if len(f) > 2 {
			w.ResetIndex = uint64(number(f[2]))
		}
		return w
	case "policy":
		return &fsm.WriteACL{PutPolicies: []*fsm.ACLPolicy{{Name: f[1], Rules: f[2]}}}
	case "token", "global":
		x := token(f[1])
		x.Global = f[0] == "global"
		if x.Management = f[2] == "management"; !x.Management {
			x.Policies = strings.Split(f[2], ",")
		}
		if len(f) > 3 {
			d, err := time.ParseDuration(strings.TrimPrefix(f[3], "+"))
			if err != nil {
				s.t.Fatal(err)
			}
			x.ExpiresMs = s.ms + d.Milliseconds()
		}
		return &fsm.WriteACL{PutTokens: []*fsm.ACLToken{x}}
	case "delete-policy":
		return &fsm.WriteACL{DeletePolicies: f[1:]}
	case "delete-token":
		return &fsm.WriteACL{DeleteTokens: f[1:]}
	case "reap":
		return &fsm.WriteACL{ReapExpired: true}
	}
	s.t.Fatalf("unknown change: acl %s", f[0])
	return nil
}

// access lists policies, tokens and namespaces.
func (s *script) access() string {
	var b strings.Builder
	snap := s.snap()
	fmt.Fprintf(&b, "bootstrapped at %d\n", snap.ACLBootstrap())
	for p := range snap.Policies() {
		fmt.Fprintf(&b, "policy %s: %s%s\n", p.Name, p.Rules, formatOrigin(p.From))
	}
	for t := range snap.Tokens() {
		fmt.Fprintf(&b, "token %s management=%v policies=%v expired=%v%s\n",
			t.Accessor, t.Management, t.Policies, t.Expired(s.ms), formatOrigin(t.From))
	}
	for n := range snap.Namespaces() {
		fmt.Fprintf(&b, "namespace %s: %s%s", n.Name, n.Description, formatOrigin(n.From))
		if n.Closed {
			b.WriteString(", closed")
		}
		b.WriteString("\n")
	}
	return b.String()
}

func formatOrigin(cluster string) string {
	if cluster == "" {
		return ""
	}
	return " (from " + cluster + ")"
}

// followAccess reads a line that begins with "follow" or "share".
func (s *script) followAccess(f []string) *fsm.FollowAccess {
	s.t.Helper()
	w := &fsm.FollowAccess{Cluster: f[1]}
	if f[0] == "follow" {
		if w.Continues = f[len(f)-1] == "continues"; w.Continues {
			f = f[:len(f)-1]
		}
		if len(f) > 2 {
			w.IfIndex = uint64(number(f[2]))
		}
		if f[1] == "none" {
			w.Cluster = ""
		}
		return w
	}
	w.Changes = new(wire.AccessChanges)
	for _, x := range f[2:] {
		kind, rest, _ := strings.Cut(x, ":")
		name, value, _ := strings.Cut(rest, "=")
		switch kind {
		case "policy":
			w.Changes.PutPolicies = append(w.Changes.PutPolicies, &wire.SharedPolicy{Name: name, Rules: value})
		case "namespace":
			w.Changes.PutNamespaces = append(w.Changes.PutNamespaces, &wire.SharedNamespace{Name: name, Description: value})
		case "token":
			d := sha256.Sum256([]byte(name))
			t := &wire.SharedToken{Accessor: name, SecretSha256: d[:], CreatedMs: s.ms}
			if t.Management = value == "management"; !t.Management {
				t.Policies = []string{value}
			}
			w.Changes.PutTokens = append(w.Changes.PutTokens, t)
		case "-policy":
			w.Changes.DeletePolicies = append(w.Changes.DeletePolicies, name)
		case "-namespace":
			w.Changes.DeleteNamespaces = append(w.Changes.DeleteNamespaces, name)
		case "-token":
			w.Changes.DeleteTokens = append(w.Changes.DeleteTokens, name)
		default:
			s.t.Fatalf("unknown change %s", x)
		}
	}
	return w
}

// TestAccessIsRestored: snapshots contain policies, tokens and namespaces, and a secret can still be found by its
// digest.
func TestAccessIsRestored(t *testing.T) {
	s, _ := runGolden(t, laterScript...)
	var image bytes.Buffer
	if _, err := s.m.Image().WriteTo(&image); err != nil {
		t.Fatal(err)
	}
	restored := &script{t: t, m: fsm.New(state.New(&state.MemoryChunks{})), ms: s.ms}
	if err := restored.m.Restore(&image); err != nil {
		t.Fatal(err)
	}
	if got, want := restored.access(), s.access(); got != want || !strings.Contains(got, "token second") {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if got, want := restored.snap().Digest(), s.snap().Digest(); got != want {
		t.Errorf("got digest %s, want %s", got, want)
	}
	if x := restored.snap().TokenBySecret(sha256.Sum256([]byte("second"))); x == nil || x.Accessor != "second" {
		t.Errorf("got token %+v, want second", x)
	}
}
