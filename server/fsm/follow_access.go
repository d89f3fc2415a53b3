package fsm

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// followAccess starts or stops following the access rules of another cluster, or applies their changes.
func (s *step) followAccess(c *FollowAccess) error {
	if err := s.requireRegionsLevel("shared access rules"); err != nil {
		return err
	}
	if c.Changes == nil {
		return s.follow(c)
	}
	if c.Cluster == "" || c.Cluster != s.Authority() {
		return sheaf.Conflict.Errorf("this cluster follows the access rules of cluster %q, not %q", s.Authority(), c.Cluster)
	}
	for _, accessor := range c.Changes.DeleteTokens {
		if t := s.Token(accessor); t != nil && t.From == c.Cluster {
			s.revoke(t)
		}
	}
	if len(c.Changes.DeleteTokens) > 0 {
		s.pruneRevoked()
	}
	for _, p := range c.Changes.PutPolicies {
		s.PutPolicy(&state.Policy{Name: p.Name, Description: p.Description, Rules: p.Rules, From: c.Cluster})
	}
	for _, n := range c.Changes.PutNamespaces {
		s.PutNamespace(&state.Namespace{Name: n.Name, Description: n.Description, From: c.Cluster})
	}
	for _, t := range c.Changes.PutTokens {
		if err := s.importToken(t, c.Cluster); err != nil {
			return err
		}
	}
	for _, name := range c.Changes.DeletePolicies {
		if p := s.Policy(name); p != nil && p.From == c.Cluster {
			s.DeletePolicy(p)
		}
	}
	for _, name := range c.Changes.DeleteNamespaces {
		if n := s.Namespace(name); n != nil && n.From == c.Cluster {
			s.closeNamespace(n)
		}
	}
	return nil
}

// requireRegionsLevel rejects a feature that servers of 0.1.0 cannot read.
func (s *step) requireRegionsLevel(feature string) error {
	if s.Level() >= level.Regions {
		return nil
	}
	return sheaf.Conflict.Errorf("%s need level %d of the log, and it is at level %d", feature, level.Regions, s.Level()).
		WithHint("upgrade all servers of this region: `agent operator level` shows which ones it waits for")
}

// follow changes whose rules this cluster follows. All rows stay. Those that are from the cluster that it follows count
// as the same as there, and all others as its own.
func (s *step) follow(c *FollowAccess) error {
	if c.IfIndex != 0 {
		for _, p := range s.AllPolicies() {
			if p.Modified > c.IfIndex {
				return sheaf.Conflict.Errorf("policy %q was written at index %d, after %d", p.Name, p.Modified, c.IfIndex)
			}
		}
		for _, n := range s.AllNamespaces() {
			if n.Modified > c.IfIndex {
				return sheaf.Conflict.Errorf("namespace %q was written at index %d, after %d", n.Name, n.Modified, c.IfIndex)
			}
		}
	}
	if c.Continues {
		s.reassignOrigin(s.Authority(), c.Cluster)
	}
	s.SetAuthority(c.Cluster)
	return nil
}

// reassignOrigin changes the origin of rows from one cluster to another. Of this cluster's own rows, for which oldCluster is empty, only
// global tokens change: a token that the other one has deleted must not stay valid here.
func (s *step) reassignOrigin(oldCluster, newCluster string) {
	for _, t := range s.Tokens() {
		if t.Global && t.From == oldCluster {
			moved := *t
			moved.From = newCluster
			s.PutToken(&moved)
		}
	}
	if oldCluster == "" {
		return
	}
	for _, p := range s.AllPolicies() {
		if p.From == oldCluster {
			moved := *p
			moved.From = newCluster
			s.PutPolicy(&moved)
		}
	}
	for _, n := range s.AllNamespaces() {
		if n.From == oldCluster {
			moved := *n
			moved.From = newCluster
			s.PutNamespace(&moved)
		}
	}
}

// importToken adds a global token. Tokens that are local here, or were revoked here, stay as they are.
func (s *step) importToken(c *wire.SharedToken, cluster string) error {
	t := &state.Token{
		Accessor: c.Accessor, Name: c.Name, Management: c.Management, Policies: c.Policies, CreatedMs: c.CreatedMs, ExpiresMs: c.ExpiresMs,
		Global: true, From: cluster,
	}
	if copy(t.Secret[:], c.SecretSha256) != len(c.SecretSha256) || len(c.SecretSha256) != len(t.Secret) {
		return sheaf.Invalid.Errorf("the digest of a token's secret has %d bytes", len(c.SecretSha256))
	}
	if old := s.Token(t.Accessor); old != nil && (old.Revoked || !old.Global) {
		return nil
	}
	if other := s.TokenBySecret(t.Secret); other != nil && other.Accessor != t.Accessor {
		return nil
	}
	if t.Management && s.ACLBootstrap() == 0 {
		s.SetACLBootstrap() // this cluster has a management token now, so nobody needs the first one
	}
	s.PutToken(t)
	return nil
}

// revoke deletes a token. A token from another cluster keeps its row until the token would have expired.
func (s *step) revoke(t *state.Token) {
	if t.From == "" || t.Expired(s.TimeMs()) {
		s.DeleteToken(t)
		return
	}
	revoked := *t
	revoked.Revoked = true
	s.PutToken(&revoked)
}

// pruneRevoked limits the number of revoked tokens. It deletes the oldest ones.
func (s *step) pruneRevoked() {
	revoked := slices.DeleteFunc(s.Tokens(), func(t *state.Token) bool { return !t.Revoked })
	slices.SortStableFunc(revoked, func(a, b *state.Token) int { return cmp.Compare(a.CreatedMs, b.CreatedMs) })
	for _, t := range revoked[:max(len(revoked)-maxTokens, 0)] {
		s.DeleteToken(t)
	}
}

// closeNamespace deletes a namespace that its cluster has deleted. If it still holds runs or secrets, it takes no new
// jobs: nobody here has decided to delete them.
func (s *step) closeNamespace(n *state.Namespace) {
	if n.Name == sheaf.DefaultNamespace || len(s.RunsIn(n.Name)) == 0 && len(s.SecretsIn(n.Name)) == 0 {
		s.DeleteNamespace(n)
		return
	}
	if !n.Closed {
		closed := *n
		closed.Closed = true
		s.PutNamespace(&closed)
	}
}

// checkLocalWrite rejects a write of a policy or namespace that this cluster replicates from another one. from is the cluster that the
// existing one is from.
func (s *step) checkLocalWrite(field, name, from string, deletes bool) error {
	if s.Authority() == "" || deletes && from != s.Authority() {
		return nil
	}
	return sheaf.Conflict.Errorf("%s %q is written in the authoritative region of the federation, not here", field, name).WithField(field).
		WithHint("try again: the request then goes there")
}
