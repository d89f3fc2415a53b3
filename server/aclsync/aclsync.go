// Package aclsync keeps the access rules of a federation the same in all its regions: policies, namespaces and global
// tokens. They are written in one region, the authoritative one. There, the leader is a [Publisher]. The leader of every
// other region is a [Follower], which copies the rules into its own log.
//
// Both compare state, not a history. So a follower continues where its predecessor stopped, and catches up with a region that was restored
// from an older snapshot.
package aclsync

import (
	"crypto/sha256"
	"fmt"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// The kinds of rules, as prefixes of their names.
const (
	kindPolicy    = "policy/"
	kindNamespace = "namespace/"
	kindToken     = "token/"
)

// digest identifies the content of a rule.
type digest [16]byte

// sharedRules returns the rules of a snapshot that regions share, as kind and name with the row.
func sharedRules(s *state.Snapshot) iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		for p := range s.Policies() {
			if !yield(kindPolicy+p.Name, p) {
				return
			}
		}
		for n := range s.Namespaces() {
			if n.Modified > 0 && !n.Closed && !yield(kindNamespace+n.Name, n) { // the default one may have no row
				return
			}
		}
		for t := range s.Tokens() {
			if t.Global && !yield(kindToken+t.Accessor, t) {
				return
			}
		}
	}
}

// sourceCluster returns the ID of the cluster that a row was copied from.
func sourceCluster(row any) string {
	switch x := row.(type) {
	case *state.Policy:
		return x.From
	case *state.Namespace:
		return x.From
	case *state.Token:
		return x.From
	}
	panic(fmt.Sprintf("aclsync: a row is a %T", row))
}

// ruleMessage returns a row as regions send it to each other.
func ruleMessage(row any) proto.Message {
	switch x := row.(type) {
	case *state.Policy:
		return &wire.SharedPolicy{Name: x.Name, Description: x.Description, Rules: x.Rules}
	case *state.Namespace:
		return &wire.SharedNamespace{Name: x.Name, Description: x.Description}
	case *state.Token:
		return &wire.SharedToken{
			Accessor: x.Accessor, Name: x.Name, Management: x.Management, Policies: x.Policies, CreatedMs: x.CreatedMs,
			ExpiresMs:    x.ExpiresMs,
			SecretSha256: x.Secret[:],
		}
	}
	panic(fmt.Sprintf("aclsync: a row is a %T", row))
}

func ruleDigest(row any) digest {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(ruleMessage(row))
	if err != nil {
		panic("aclsync: encode a rule: " + err.Error()) // all names are UTF-8: the log has them from JSON
	}
	sum := sha256.Sum256(b)
	return digest(sum[:])
}

// Difference is a rule that two regions have under one name, with different content.
type Difference struct {
	Kind   string // policy or namespace
	Name   string
	Reason string
}

func (d Difference) String() string { return fmt.Sprintf("%s %q: %s", d.Kind, d.Name, d.Reason) }

// differences compares rules of another cluster with those of a snapshot, for a region that does not follow that cluster
// yet. Rows that it once copied from there are out of date at most.
func differences(snap *state.Snapshot, cluster string, remote *wire.AccessChanges, acl bool) []Difference {
	var list []Difference
	for _, p := range remote.GetPutPolicies() {
		local := snap.Policy(p.Name)
		switch {
		case local == nil && acl && p.Name == sheaf.AnonymousPolicy:
			list = append(list, Difference{"policy", p.Name,
				"only the authoritative region has it, and it would grant permissions to requests without a token here"})
		case local != nil && local.From != cluster && local.Rules != p.Rules:
			list = append(list, Difference{"policy", p.Name, "the rules differ"})
		}
	}
	for _, n := range remote.GetPutNamespaces() {
		local := snap.Namespace(n.Name)
		if local != nil && local.From != cluster && n.Name != sheaf.DefaultNamespace && local.Description != "" && n.Description != "" &&
			local.Description != n.Description {
			list = append(list, Difference{"namespace", n.Name, fmt.Sprintf("it is %q here, and %q in the authoritative region",
				local.Description, n.Description)})
		}
	}
	return list
}
