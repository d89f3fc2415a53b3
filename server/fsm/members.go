package fsm

import (
	"crypto/sha256"
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// writeMember checks the token and spends it in the entry that records the member, so that no two machines get one use or one name.
func (s *step) writeMember(c *WriteMember) error {
	if c.ClusterToken != nil {
		return s.writeClusterToken(c.ClusterToken)
	}
	m := new(state.Member)
	if err := json.Unmarshal(c.MemberJson, m); err != nil {
		return sheaf.Invalid.New("the member cannot be read").WithCause(err)
	}
	if err := sheaf.CheckName("name", m.Name); err != nil {
		return err
	}
	old := s.Member(m.Role, m.Name)
	switch {
	case c.Remove && old == nil:
		return sheaf.NotFound.Errorf("there is no member %q", m.Name).WithField("name").WithHint("`agent cluster status` lists them")
	case c.Remove:
		s.DeleteMember(old)
		return nil
	case old != nil && old.Key == m.Key && old.Role == m.Role:
		m.JoinedMs, m.ExpiresMs = old.JoinedMs, max(m.ExpiresMs, old.ExpiresMs)
		s.PutMember(m)
		return nil
	case !c.First:
		if err := s.spendClusterToken(c, m.Role); err != nil {
			return err
		}
	}
	if err := s.checkMemberName(m, old); err != nil { // which drops the transaction, and so the use
		return err
	}
	m.JoinedMs = s.TimeMs()
	s.PutMember(m)
	return nil
}

func (s *step) spendClusterToken(c *WriteMember, role sheaf.MemberRole) error {
	token := s.ClusterToken(c.Token)
	if err := token.Admits(c.SecretDigest, role, s.TimeMs()); err != nil {
		return err
	}
	spent := *token
	spent.Used++
	s.PutClusterToken(&spent)
	return nil
}

// checkMemberName rejects a name that is taken, even if its owner is down: permissions follow names.
func (s *step) checkMemberName(m, old *state.Member) error {
	switch {
	case old != nil && m.Role == sheaf.MemberRegion:
		return sheaf.Denied.Errorf("the federation has a region %q already", m.Name).
			WithHintf("choose another -region, or remove a lost one with `agent region remove %s`", m.Name)
	case old != nil:
		return sheaf.Denied.Errorf("the cluster has a member %q already", m.Name).
			WithHintf("choose another -name, or if this machine replaces that one, run `agent cluster remove %s`", m.Name)
	case m.Role != sheaf.MemberRegion && slices.ContainsFunc(s.NodesNamed(m.Name), func(n *state.Node) bool { return n.Transient != nil }):
		return sheaf.Denied.Errorf("a transient node is called %q", m.Name).WithHint("choose another -name")
	}
	return nil
}

func (s *step) writeClusterToken(c *WriteClusterToken) error {
	old, role := s.ClusterToken(c.Id), sheaf.MemberRole(c.Role)
	switch {
	case c.Revoke && old == nil:
		return sheaf.NotFound.Errorf("there is no token %q", c.Id).WithField("token").WithHint("`agent cluster status` lists them")
	case c.Revoke:
		s.DeleteClusterToken(old)
		return nil
	case old != nil:
		return sheaf.Conflict.Errorf("token %s exists already", c.Id)
	case len(c.SecretDigest) != sha256.Size || c.Id == "":
		return sheaf.Invalid.New("the token has no ID or no secret")
	case c.TtlMs <= 0:
		return sheaf.Invalid.New("the lifetime of a token must be positive").WithField("ttl").WithHint("for example: 1h")
	}
	if err := role.Check(); err != nil {
		return err
	}
	for _, t := range s.ClusterTokens() {
		if s.TimeMs() >= t.ExpiresMs+expiredJoinTokenTTL.Milliseconds() {
			s.DeleteClusterToken(t)
		}
	}
	if len(s.ClusterTokens()) >= sheaf.MaxClusterTokens {
		return sheaf.TooLarge.New("there are too many tokens").WithLimitf("%d", sheaf.MaxClusterTokens).
			WithHint("machines can share a token; revoke unused ones with `agent cluster revoke ID`")
	}
	s.PutClusterToken(&state.ClusterToken{ID: c.Id, Role: role, Secret: c.SecretDigest, ExpiresMs: s.TimeMs() + c.TtlMs, Uses: int(c.Uses)})
	return nil
}
