package state

import (
	"encoding/hex"
	"fmt"
	"iter"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Policy is a named list of permissions. A Policy in a snapshot never changes.
type Policy struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	Rules       string `json:"rules"` // HCL
	Modified    uint64 `json:"modified"`
	From        string `json:"from,omitempty"` // ID of the cluster that it was replicated from; see Authority
}

// SecretDigest is the SHA-256 of a token's secret. The secret itself is not kept.
type SecretDigest [32]byte

// MarshalText writes hex.
func (d SecretDigest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d[:]), nil }

// UnmarshalText reads hex.
func (d *SecretDigest) UnmarshalText(b []byte) error {
	if hex.DecodedLen(len(b)) != len(d) {
		return fmt.Errorf("a digest has %d characters", len(b))
	}
	_, err := hex.Decode(d[:], b)
	return err
}

// Token is a token without its secret. A Token in a snapshot never changes.
type Token struct {
	Accessor   string       `json:"accessor"`
	Name       string       `json:"name,omitempty"`
	Management bool         `json:"management,omitempty"`
	Policies   []string     `json:"policies,omitempty"`
	CreatedMs  int64        `json:"created"`           // cluster time
	ExpiresMs  int64        `json:"expires,omitempty"` // cluster time; 0 never
	Secret     SecretDigest `json:"secret"`

	Global bool   `json:"global,omitempty"` // valid in every region of the federation
	From   string `json:"from,omitempty"`   // ID of the cluster that it was replicated from
	// Revoked is set once a token from another cluster was deleted. Its row stays, so that the token never comes back,
	// even if that cluster still has it, or has it again.
	Revoked bool `json:"revoked,omitempty"`
}

// Expired reports whether the token has expired at nowMs.
func (t *Token) Expired(nowMs int64) bool { return t.ExpiresMs > 0 && t.ExpiresMs <= nowMs }

// Public returns the API form of the token.
func (t *Token) Public() sheaf.Token {
	out := sheaf.Token{Accessor: t.Accessor, Name: t.Name, Type: sheaf.TokenClient, Policies: t.Policies, Global: t.Global,
		Created: time.UnixMilli(t.CreatedMs).UTC(), Expires: optionalTime(t.ExpiresMs)}
	if t.Management {
		out.Type = sheaf.TokenManagement
	}
	return out
}

// Namespace is a namespace in the log. The default namespace exists even if the log has no row for it.
type Namespace struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	Modified    uint64 `json:"modified"`
	From        string `json:"from,omitempty"` // ID of the cluster that it was replicated from; see Authority
	// Closed is set once that cluster has deleted the namespace while it still holds runs or secrets here. It takes no new
	// jobs then.
	Closed bool `json:"closed,omitempty"`
}

// Authority returns the ID of the cluster that this one follows: its policies, namespaces and global tokens apply here,
// and are written only there. Rows that are from that cluster are the same as there. It is empty for a cluster that
// follows none.
func (v *view) Authority() string { return v.meta.Authority }

// Predecessor returns the ID of the cluster whose rules this one has inherited, because it followed it before, or because its state was
// restored from there.
func (s *Snapshot) Predecessor() string { return s.meta.Predecessor }

// SetAuthority sets the cluster that this one follows, or none.
func (t *Txn) SetAuthority(cluster string) {
	if cluster != "" {
		t.meta.Predecessor = ""
	} else if t.meta.Authority != "" {
		t.meta.Predecessor = t.meta.Authority
	}
	t.meta.Authority = cluster
}

// ACLBootstrap returns the index of the entry that created the first management token, or replaced it; 0 if there is none.
func (v *view) ACLBootstrap() uint64 { return v.meta.ACLBootstrap }

// Policy returns the policy with that name, or nil.
func (v *view) Policy(name string) *Policy {
	return first[*Policy](v, tablePolicies, byID, nameKey(name))
}

// Policies returns all policies, by name.
func (s *Snapshot) Policies() iter.Seq[*Policy] { return scan[*Policy](s, tablePolicies, byID, nil) }

// Token returns the token with that accessor, or nil.
func (s *Snapshot) Token(accessor string) *Token {
	return unlessRevoked(first[*Token](s, tableTokens, byID, nameKey(accessor)))
}

// Revoked returns the token from another cluster with that accessor that was deleted here, or nil.
func (s *Snapshot) Revoked(accessor string) *Token {
	if t := first[*Token](s, tableTokens, byID, nameKey(accessor)); t != nil && t.Revoked {
		return t
	}
	return nil
}

func unlessRevoked(t *Token) *Token {
	if t != nil && t.Revoked {
		return nil
	}
	return t
}

// TokenBySecret returns the token whose secret has that digest, or nil. The duration of a lookup by digest reveals
// nothing about similar secrets.
func (s *Snapshot) TokenBySecret(d SecretDigest) *Token {
	return unlessRevoked(first[*Token](s, tableTokens, bySecret, d[:]))
}

// Tokens returns all tokens by accessor, including expired ones that were not reaped yet.
func (s *Snapshot) Tokens() iter.Seq[*Token] {
	return func(yield func(*Token) bool) {
		for t := range scan[*Token](s, tableTokens, byID, nil) {
			if !t.Revoked && !yield(t) {
				return
			}
		}
	}
}

// Namespace returns the namespace with that name, or nil. The default namespace always exists.
func (v *view) Namespace(name string) *Namespace {
	n := first[*Namespace](v, tableNamespaces, byID, nameKey(name))
	if n == nil && name == sheaf.DefaultNamespace {
		return defaultNamespace
	}
	return n
}

// Namespaces returns all namespaces by name, including the default one.
func (s *Snapshot) Namespaces() iter.Seq[*Namespace] {
	return func(yield func(*Namespace) bool) {
		passed := false
		for n := range scan[*Namespace](s, tableNamespaces, byID, nil) {
			if !passed && n.Name >= sheaf.DefaultNamespace {
				passed = true
				if n.Name != sheaf.DefaultNamespace && !yield(defaultNamespace) {
					return
				}
			}
			if !yield(n) {
				return
			}
		}
		if !passed {
			yield(defaultNamespace)
		}
	}
}

// InUse reports whether a namespace has runs, secrets or standing jobs.
func (s *Snapshot) InUse(namespace string) bool {
	return first[*Run](s, tableRuns, byJob+"_prefix", nameKey(namespace)) != nil ||
		first[*Standing](s, tableStanding, byID+"_prefix", nameKey(namespace)) != nil ||
		first[*Secret](s, tableSecrets, byID+"_prefix", nameKey(namespace)) != nil
}

var defaultNamespace = &Namespace{Name: sheaf.DefaultNamespace, Description: "for jobs that name no other namespace"}

// WatchTokens returns a channel that is closed when any token changes.
func (s *Snapshot) WatchTokens() <-chan struct{} { return s.watch(tableTokens) }

// WatchPolicies returns a channel that is closed when any policy changes.
func (s *Snapshot) WatchPolicies() <-chan struct{} { return s.watch(tablePolicies) }

// WatchNamespaces returns a channel that is closed when any namespace changes.
func (s *Snapshot) WatchNamespaces() <-chan struct{} { return s.watch(tableNamespaces) }

// SetACLBootstrap records that this entry created the first management token.
func (t *Txn) SetACLBootstrap() { t.meta.ACLBootstrap = t.meta.Index }

// Policies returns the number of policies.
func (t *Txn) Policies() int { return t.count(tablePolicies) }

// AllPolicies returns all policies, by name.
func (t *Txn) AllPolicies() []*Policy { return list[*Policy](t, tablePolicies, byID, nil) }

// PutPolicy stores p. The caller must not change p afterwards.
func (t *Txn) PutPolicy(p *Policy) {
	p.Modified = t.meta.Index
	must(t.mem.Insert(tablePolicies, p))
}

// DeletePolicy removes a policy.
func (t *Txn) DeletePolicy(p *Policy) { must(t.mem.Delete(tablePolicies, p)) }

// Token returns a token for reading, also a revoked one, or nil.
func (t *Txn) Token(accessor string) *Token {
	return first[*Token](t, tableTokens, byID, nameKey(accessor))
}

// TokenBySecret returns a token for reading, also a revoked one, or nil.
func (t *Txn) TokenBySecret(d SecretDigest) *Token {
	return first[*Token](t, tableTokens, bySecret, d[:])
}

// Tokens returns all tokens by accessor, also revoked ones.
func (t *Txn) Tokens() []*Token { return list[*Token](t, tableTokens, byID, nil) }

// PutToken stores x. The caller must not change x afterwards.
func (t *Txn) PutToken(x *Token) { must(t.mem.Insert(tableTokens, x)) }

// DeleteToken removes a token.
func (t *Txn) DeleteToken(x *Token) { must(t.mem.Delete(tableTokens, x)) }

// Namespaces returns the number of namespaces, not counting the default one.
func (t *Txn) Namespaces() int { return t.count(tableNamespaces) }

// AllNamespaces returns the namespaces in the log, by name.
func (t *Txn) AllNamespaces() []*Namespace { return list[*Namespace](t, tableNamespaces, byID, nil) }

// PutNamespace stores n. The caller must not change n afterwards.
func (t *Txn) PutNamespace(n *Namespace) {
	n.Modified = t.meta.Index
	must(t.mem.Insert(tableNamespaces, n))
}

// DeleteNamespace removes a namespace with its quota.
func (t *Txn) DeleteNamespace(n *Namespace) {
	must(t.mem.Delete(tableNamespaces, n))
	if n.Name != sheaf.DefaultNamespace { // it exists without its row
		t.SetQuota(n.Name, Quota{})
	}
}

// RunsIn returns the IDs of the runs in a namespace, by job and age.
func (t *Txn) RunsIn(namespace string) []sheaf.RunID {
	return t.runIDs(byJob, nameKey(namespace))
}

func (v *view) count(table string) (n int) {
	for range scan[any](v, table, byID, nil) {
		n++
	}
	return n
}

// SecretsIn returns the secrets of a namespace, by name.
func (t *Txn) SecretsIn(namespace string) []*Secret {
	return list[*Secret](t, tableSecrets, byID, nameKey(namespace))
}
