package fsm

import (
	"crypto/sha256"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// expiredJoinTokenTTL is how long an expired token without nodes is kept, so that its users learn that it has expired.
const expiredJoinTokenTTL = 24 * time.Hour

// writeJoinToken creates or revokes a join token. The leader disconnects the clients of a revoked token, and their nodes are then lost.
func (s *step) writeJoinToken(c *WriteJoinToken) error {
	old := s.JoinToken(c.Id)
	switch {
	case c.Revoke && old == nil:
		return sheaf.NotFound.Errorf("there is no join token %q", c.Id).WithField("token").WithHint("`agent pool tokens` lists them")
	case c.Revoke:
		s.DeleteJoinToken(old)
		return nil
	case old != nil:
		return sheaf.Conflict.Errorf("join token %s exists already", c.Id)
	}
	if err := s.checkJoinToken(c); err != nil {
		return err
	}
	if s.reapJoinTokens() >= sheaf.MaxJoinTokens {
		return sheaf.TooLarge.New("there are too many join tokens").WithLimitf("%d", sheaf.MaxJoinTokens).
			WithHint("clients can share a token; revoke unused ones with `agent pool revoke ID`")
	}
	s.PutJoinToken(&state.JoinToken{ID: c.Id, Pool: c.Pool, Namespaces: slices.Compact(slices.Sorted(slices.Values(c.Namespaces))),
		Shape: c.Shape, Secret: c.SecretDigest, CreatedMs: s.TimeMs(), ExpiresMs: s.TimeMs() + c.TtlMs})
	return nil
}

func (s *step) checkJoinToken(c *WriteJoinToken) error {
	if err := sheaf.CheckName("token", c.Id); err != nil {
		return err
	}
	if err := sheaf.CheckPoolName(c.Pool); err != nil {
		return err
	}
	switch n := len(c.Namespaces); {
	case len(c.SecretDigest) != sha256.Size:
		return sheaf.Invalid.New("the join token has no secret")
	case c.TtlMs <= 0:
		return sheaf.Invalid.New("the lifetime of a join token must be positive").WithField("ttl").WithHint("for example: 24h")
	case n == 0 || n > sheaf.MaxJoinNamespaces:
		return sheaf.Invalid.Errorf("the join token has %d namespaces", n).WithField("namespaces").
			WithLimitf("1 to %d", sheaf.MaxJoinNamespaces)
	}
	return s.checkNamespaces(c.Namespaces)
}

// checkNamespaces returns an error unless all namespaces of a join token or pool exist.
func (s *step) checkNamespaces(names []string) error {
	for _, name := range names {
		if s.Namespace(name) == nil {
			return sheaf.Invalid.Errorf("there is no namespace %.64q", name).WithField("namespaces").
				WithHint("`agent namespace list` lists the existing ones")
		}
	}
	return nil
}

// reapJoinTokens deletes the tokens that expired long ago and have no nodes. It returns the number of the others.
func (s *step) reapJoinTokens() (left int) {
	used := map[string]bool{}
	for _, n := range s.Nodes() {
		if n.Transient != nil {
			used[n.Transient.Token] = true
		}
	}
	for _, t := range s.JoinTokens() {
		if used[t.ID] || s.TimeMs() < t.ExpiresMs+expiredJoinTokenTTL.Milliseconds() {
			left++
		} else {
			s.DeleteJoinToken(t)
		}
	}
	return left
}

// bindKey binds a transient node to the key with which its client has joined. The leader has checked the token, but a revocation may
// have come between.
func (s *step) bindKey(n *state.Node, keyDigest string) error {
	if keyDigest == "" || n.Transient == nil {
		return nil
	}
	n.KeyDigest = keyDigest
	return s.JoinToken(n.Transient.Token).Admits(s.Node(n.ID), keyDigest, s.TimeMs())
}
