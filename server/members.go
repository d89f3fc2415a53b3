package server

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Signing configures a server that signs the certificates of its cluster.
type Signing struct {
	Dir      membership.Dir
	Lifetime time.Duration // of the certificates
}

var errCannotSign = sheaf.Conflict.New("this cluster has a CA of its own, so its servers cannot sign certificates").
	WithHint("add a machine with `agent tls cert`; only clusters of `agent cluster init` have members and their tokens")

// NowMs returns the cluster time, if this server leads.
func (s *Server) NowMs() (int64, error) {
	t, err := s.currentTerm()
	if err != nil {
		return 0, err
	}
	return t.Clock.NowMs(), nil
}

// WriteMember applies the command.
func (s *Server) WriteMember(ctx context.Context, c *fsm.WriteMember) error {
	_, err := s.write(ctx, c)
	return err
}

// BootstrapMembers writes the first tokens and members of a cluster. It may be repeated.
func (s *Server) BootstrapMembers(ctx context.Context, b membership.Bootstrap, members ...state.Member) error {
	var commands []fsm.Body
	for _, m := range members {
		row, err := json.Marshal(m)
		if err != nil {
			return err
		}
		commands = append(commands, &fsm.WriteMember{MemberJson: row, First: true})
	}
	snap := s.store.Snapshot()
	if snap.ACLBootstrap() == 0 {
		commands = append(commands, &fsm.WriteACL{Bootstrap: true, PutTokens: []*fsm.ACLToken{{Accessor: newAccessor(),
			Name: "the first token", Management: true, Global: s.AuthoritativeRegion() == "", SecretSha256: b.Management}}})
	}
	for _, t := range b.Tokens {
		if ttl, uses := membership.TokenDefaults(t.Role); snap.ClusterToken(t.ID) == nil {
			commands = append(commands, &fsm.WriteMember{ClusterToken: &fsm.WriteClusterToken{Id: t.ID, Role: string(t.Role),
				SecretDigest: t.Digest, TtlMs: ttl.Milliseconds(), Uses: uint32(uses)}})
		}
	}
	for _, c := range commands {
		if _, err := s.write(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// CreateClusterToken creates a token that admits members, and returns it with its text, which contains the secret.
func (s *Server) CreateClusterToken(ctx context.Context, role sheaf.MemberRole, ttl time.Duration,
	uses uint32) (sheaf.ClusterToken, string, error) {
	if s.config.Signing == nil {
		return sheaf.ClusterToken{}, "", errCannotSign
	}
	if region := s.AuthoritativeRegion(); role == sheaf.MemberRegion && region != "" {
		return sheaf.ClusterToken{}, "", sheaf.Conflict.Errorf("only the authoritative region, %s, admits regions", region).
			WithHint("create the token there")
	}
	ca, err := s.config.Signing.Dir.Certificate(membership.CAFile)
	if err != nil {
		return sheaf.ClusterToken{}, "", err
	}
	token := membership.DeriveToken(rand.Text(), role, pki.KeyDigest(ca))
	if err := s.WriteMember(ctx, &fsm.WriteMember{ClusterToken: &fsm.WriteClusterToken{Id: token.ID, Role: string(role),
		SecretDigest: membership.Digest(token.Secret), TtlMs: ttl.Milliseconds(), Uses: uses}}); err != nil {
		return sheaf.ClusterToken{}, "", err
	}
	stored := s.store.Snapshot().ClusterToken(token.ID)
	if stored == nil {
		return sheaf.ClusterToken{}, "", sheaf.Conflict.New("the token was revoked meanwhile")
	}
	return stored.Public(), token.Encode(), nil
}

// RevokeClusterToken deletes a token. Those who have joined with it stay.
func (s *Server) RevokeClusterToken(ctx context.Context, id string) error {
	return s.WriteMember(ctx, &fsm.WriteMember{ClusterToken: &fsm.WriteClusterToken{Id: id, Revoke: true}})
}

// DescribeMembers returns the members of a snapshot.
func (s *Server) DescribeMembers(snap *state.Snapshot) (list []sheaf.ClusterMember, err error) {
	if s.config.Signing == nil {
		return nil, errCannotSign
	}
	for m := range snap.Members() {
		if m.Role == sheaf.MemberRegion && s.AuthoritativeRegion() != "" { // the row is from before the region joined a federation
			continue
		}
		expires := time.UnixMilli(m.ExpiresMs).UTC()
		list = append(list, sheaf.ClusterMember{Name: m.Name, Role: m.Role, Address: m.Endpoints.HTTP,
			Joined:  time.UnixMilli(m.JoinedMs).UTC(),
			Expires: expires, Overdue: time.Until(expires) < s.config.Signing.Lifetime*3/5}) // it is due at 2/3
	}
	return list, nil
}

// RemoveMember deletes a machine from the members, and a server also from raft. It returns the machine's role. Without force, its
// client must be empty.
func (s *Server) RemoveMember(ctx context.Context, name string, force bool) (sheaf.MemberRole, error) {
	if s.config.Signing == nil {
		return "", errCannotSign
	}
	if err := s.VerifyRead(ctx); err != nil {
		return "", err
	}
	m := s.store.Snapshot().Member(sheaf.MemberClient, name)
	remove := func(role sheaf.MemberRole) error {
		if err := checkEmpty(s.store.Snapshot(), name); err != nil && m != nil && !force {
			return err
		}
		return s.deleteMember(ctx, role, name)
	}
	if m == nil || m.Role != sheaf.MemberServer {
		return sheaf.MemberClient, remove(sheaf.MemberClient)
	}
	peers := s.node.Peers()
	i := slices.IndexFunc(peers, func(p consensus.Peer) bool { return p.Address == m.Endpoints.RPC })
	for other := range s.store.Snapshot().Members() {
		if other.Name != name && other.Endpoints.RPC == m.Endpoints.RPC && other.JoinedMs > m.JoinedMs { // it has taken the address over
			i = -1
		}
	}
	if i >= 0 {
		if err := s.prepareRemoval(ctx, peers[i].ID); err != nil {
			return "", err
		}
	}
	if err := remove(m.Role); err != nil || i < 0 { // first, or the leader would add it again
		return m.Role, err
	}
	if err := s.node.Remove(ctx, peers[i].ID); err != nil {
		return "", sheaf.Conflict.Errorf("server %s is no member now, but still in raft", name).WithCause(err).
			WithHint("agent operator raft remove-peer -force " + peers[i].ID)
	}
	return m.Role, nil
}

// checkEmpty returns an error if the client of a machine has outputs, or has work that may leave some.
func checkEmpty(snap *state.Snapshot, name string) error {
	for n := range snap.Nodes() {
		if n.Name != name {
			continue
		}
		switch running, outputs := snap.Remaining(n); {
		case n.Status == sheaf.NodeReady && running+outputs > 0:
			return sheaf.Conflict.Errorf("%s has work or outputs", name).WithField("force").
				WithHint("drain it first; to remove it at once, and lose them, add -force")
		case outputs > 0 && snap.OnlyCopies(n) > 0:
			return sheaf.Conflict.Errorf("%s is down, and has the only copies of %s", name, phrase.Count(snap.OnlyCopies(n), "output")).
				WithField("force").WithHint("start its agent, so that they can move; to remove it at once, and lose them, add -force")
		}
	}
	return nil
}

// prepareRemoval returns an error unless the other voters have a quorum, and one of them leads.
func (s *Server) prepareRemoval(ctx context.Context, id string) error {
	voters, alive, healthy := 0, 0, 0
	for _, p := range s.Members() {
		if p.Voter && p.ID != id {
			voters++
			if p.Alive {
				alive++
			}
			if p.Health != nil && p.Health.Healthy && s.node.Responds(ctx, p.ID) {
				healthy++
			}
		}
	}
	if healthy <= voters/2 {
		class := sheaf.Conflict
		if alive > voters/2 { // a new leader has yet to hear from them
			class = sheaf.Unavailable
		}
		return class.Errorf("the other servers would have no quorum: %d of %d voters are healthy", healthy, voters).
			WithHint("first add a server, or remove those that are lost")
	}
	if id == s.config.ID {
		return sheaf.Unavailable.New("another server has to lead first").WithCause(s.node.Transfer(ctx, "")).WithHint(sheaf.HintTryAgain)
	}
	return nil
}

func (s *Server) deleteMember(ctx context.Context, role sheaf.MemberRole, name string) error {
	row, err := json.Marshal(state.Member{Name: name, Role: role})
	if err != nil {
		return err
	}
	return s.WriteMember(ctx, &fsm.WriteMember{MemberJson: row, Remove: true})
}
