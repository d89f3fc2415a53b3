package state

import (
	"crypto/subtle"
	"iter"
	"time"

	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/sheaf"
)

// Member is a machine or a region that has joined with a token. A Member in a snapshot never changes.
type Member struct {
	Name      string               `json:"name"`
	Role      sheaf.MemberRole     `json:"role"`
	Key       string               `json:"key"`          // the pki.KeyDigest of its public key
	Endpoints membership.Endpoints `json:"endpoints"`    // of a server
	CA        []byte               `json:"ca,omitempty"` // of a region, in DER
	JoinedMs  int64                `json:"joined"`       // cluster time
	ExpiresMs int64                `json:"expires"`      // of its certificate
}

// memberKey keeps the names of regions apart from those of machines.
func memberKey(role sheaf.MemberRole, name string) []byte {
	if role == sheaf.MemberRegion {
		return nameKey("region/" + name)
	}
	return nameKey(name)
}

// ClusterToken admits members. A ClusterToken in a snapshot never changes.
type ClusterToken struct {
	ID        string           `json:"id"`
	Role      sheaf.MemberRole `json:"role"`
	Secret    []byte           `json:"secret"`  // its SHA-256
	ExpiresMs int64            `json:"expires"` // cluster time
	Uses      int              `json:"uses"`    // 0: any number
	Used      int              `json:"used"`
}

// Public returns the token without its secret.
func (t *ClusterToken) Public() sheaf.ClusterToken {
	return sheaf.ClusterToken{ID: t.ID, Role: t.Role, Expires: time.UnixMilli(t.ExpiresMs).UTC(), Uses: t.Uses, Used: t.Used}
}

// Admits returns an error unless the holder of a secret may join with a role. t may be nil.
func (t *ClusterToken) Admits(secretDigest []byte, role sheaf.MemberRole, nowMs int64) error {
	const hint = "`agent cluster token` creates one"
	switch {
	case t == nil || subtle.ConstantTimeCompare(t.Secret, secretDigest) != 1:
		return sheaf.Denied.New("the token is unknown or was revoked").WithHint(hint)
	case t.Role != role:
		return sheaf.Denied.Errorf("token %s admits only a %s", t.ID, t.Role).WithHint(hint)
	case nowMs >= t.ExpiresMs:
		return sheaf.Denied.Errorf("token %s expired at %s", t.ID, t.Public().Expires.Format(time.RFC3339)).WithHint(hint)
	case t.Uses > 0 && t.Used >= t.Uses:
		return sheaf.Denied.Errorf("token %s is used up", t.ID).WithHint(hint)
	}
	return nil
}

// Member returns the region with that name if role is that of regions, and otherwise the machine, whatever its role. It may be nil.
func (v *view) Member(role sheaf.MemberRole, name string) *Member {
	return first[*Member](v, tableMembers, byID, memberKey(role, name))
}

// Members returns all members.
func (s *Snapshot) Members() iter.Seq[*Member] { return scan[*Member](s, tableMembers, byID, nil) }

// WatchMembers returns a channel that is closed when a member changes.
func (s *Snapshot) WatchMembers() <-chan struct{} { return s.watch(tableMembers) }

// PutMember stores x. The caller must not change x afterwards.
func (t *Txn) PutMember(x *Member) { must(t.mem.Insert(tableMembers, x)) }

// DeleteMember removes a member.
func (t *Txn) DeleteMember(x *Member) { must(t.mem.Delete(tableMembers, x)) }

// ClusterToken returns the token with that ID, or nil.
func (v *view) ClusterToken(id string) *ClusterToken {
	return first[*ClusterToken](v, tableClusterTokens, byID, nameKey(id))
}

// ClusterTokens returns all tokens that admit members, by ID.
func (s *Snapshot) ClusterTokens() iter.Seq[*ClusterToken] {
	return scan[*ClusterToken](s, tableClusterTokens, byID, nil)
}

// ClusterTokens returns all tokens that admit members, by ID.
func (t *Txn) ClusterTokens() []*ClusterToken {
	return list[*ClusterToken](t, tableClusterTokens, byID, nil)
}

// PutClusterToken stores x. The caller must not change x afterwards.
func (t *Txn) PutClusterToken(x *ClusterToken) { must(t.mem.Insert(tableClusterTokens, x)) }

// DeleteClusterToken removes a token.
func (t *Txn) DeleteClusterToken(x *ClusterToken) { must(t.mem.Delete(tableClusterTokens, x)) }
