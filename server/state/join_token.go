package state

import (
	"iter"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// JoinToken lets transient clients join. A JoinToken in a snapshot never changes.
type JoinToken struct {
	ID         string   `json:"id"`
	Pool       string   `json:"pool"`
	Namespaces []string `json:"namespaces"`
	Shape      string   `json:"shape,omitempty"` // its clients are pods of the shape with this key
	Secret     []byte   `json:"secret"`          // its SHA-256
	CreatedMs  int64    `json:"created"`         // cluster time
	ExpiresMs  int64    `json:"expires"`
}

// Public returns the token without its secret.
func (t *JoinToken) Public() sheaf.JoinToken {
	return sheaf.JoinToken{ID: t.ID, Pool: t.Pool, Namespaces: t.Namespaces, Created: time.UnixMilli(t.CreatedMs).UTC(),
		Expires: time.UnixMilli(t.ExpiresMs).UTC()}
}

// Admits returns an error unless a client with this token may be the node n, which is nil if the client has not joined yet. A nil token
// was revoked.
func (t *JoinToken) Admits(n *Node, keyDigest string, nowMs int64) error {
	const hint = "create a token with `agent pool token POOL`"
	switch {
	case t == nil:
		return sheaf.Denied.New("the join token is unknown or was revoked").WithHint(hint)
	case n == nil && nowMs >= t.ExpiresMs:
		return sheaf.Denied.Errorf("join token %s expired at %s", t.ID, t.Public().Expires.Format(time.RFC3339)).WithHint(hint)
	case n != nil && (n.Transient == nil || n.Transient.Token != t.ID || n.KeyDigest != keyDigest):
		return sheaf.Denied.Errorf("node %s has joined with another key or token", n.ID)
	}
	return nil
}

// JoinToken returns the token with that ID, or nil.
func (v *view) JoinToken(id string) *JoinToken {
	return first[*JoinToken](v, tableJoinTokens, byID, nameKey(id))
}

// JoinTokens returns all join tokens, by ID.
func (s *Snapshot) JoinTokens() iter.Seq[*JoinToken] {
	return scan[*JoinToken](s, tableJoinTokens, byID, nil)
}

// WatchJoinTokens returns a channel that is closed when a join token is created or deleted.
func (s *Snapshot) WatchJoinTokens() <-chan struct{} { return s.watch(tableJoinTokens) }

// JoinTokens returns all join tokens, by ID.
func (t *Txn) JoinTokens() []*JoinToken { return list[*JoinToken](t, tableJoinTokens, byID, nil) }

// PutJoinToken stores x. The caller must not change x afterwards.
func (t *Txn) PutJoinToken(x *JoinToken) { must(t.mem.Insert(tableJoinTokens, x)) }

// DeleteJoinToken removes a token.
func (t *Txn) DeleteJoinToken(x *JoinToken) { must(t.mem.Delete(tableJoinTokens, x)) }
