package membership

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

// Member is a machine's side of the protocol. It keeps its state in files, each of which it replaces atomically.
type Member struct {
	Dir         Dir
	Name        string
	Role        sheaf.MemberRole
	Endpoints   Endpoints   // of a server
	Certificate pki.Request // of a server; for a client only the validity counts

	// MayBeAdmitted is set once a server has got a token, and has not rejected it. The machine must keep its keys from then on.
	MayBeAdmitted bool
}

func rpcAddresses(servers []Endpoints) []string {
	return Addresses(servers, func(e Endpoints) string { return e.RPC })
}

func (m *Member) hello(expires time.Time) Hello {
	return Hello{Name: m.Name, Role: m.Role, Level: level.Newest, Endpoints: m.Endpoints, Expires: expires}
}

// RenewOwn signs the certificate of a server if that is due, and returns the expiry of the member's certificate.
func (m *Member) RenewOwn() (time.Time, error) {
	cert, err := m.Dir.Certificate(CertFile)
	if err == nil && m.Role == sheaf.MemberServer {
		cert, err = m.Dir.SignOwn(m.Certificate)
	}
	if err != nil {
		return time.Time{}, err
	}
	return cert.NotAfter, nil
}

// call is [Call], and sets MayBeAdmitted.
func (m *Member) call(ctx context.Context, addresses []string, ca string, key crypto.Signer, hello Hello) (*Reply, error) {
	reply, err := Call(ctx, addresses, ca, key, hello)
	if hello.Token != "" && !IsUnsent(err) && sheaf.ClassOf(err) != sheaf.Denied {
		m.MayBeAdmitted = true
	}
	return reply, err
}

// Query proves the member's key to a server, and returns the reply. It tries the live servers first.
func (m *Member) Query(ctx context.Context, live ...string) (*Reply, error) {
	var view View
	ca, caErr := m.Dir.Certificate(CAFile)
	cert, certErr := m.Dir.Certificate(CertFile)
	key, keyErr := m.Dir.Key(KeyFile)
	if err := errors.Join(caErr, certErr, keyErr, m.Dir.ReadJSON(ViewFile, &view)); err != nil {
		return nil, err
	}
	stored := slices.DeleteFunc(rpcAddresses(view.Servers), func(address string) bool { return slices.Contains(live, address) })
	return Call(ctx, slices.Concat(live, stored), pki.KeyDigest(ca), key, m.hello(cert.NotAfter))
}

// CheckIn is Query, and saves the reply. A server keeps its own idea of the federation: an operator changes that server by server.
func (m *Member) CheckIn(ctx context.Context, live ...string) (*Reply, error) {
	reply, err := m.Query(ctx, live...)
	if err != nil {
		return nil, err
	}
	view, err := m.Dir.View()
	if err != nil {
		return nil, err
	}
	if view.Authority != nil || reply.Authority != nil { // FollowAuthority has the news about those
		reply.RegionCAs = nil
	}
	reply.Region, reply.Authority = view.Region, view.Authority
	return reply, m.save(reply)
}

// save writes what may change in a reply, the certificate last.
func (m *Member) save(reply *Reply) error {
	if len(reply.Keyring) == 0 || len(reply.Servers) == 0 {
		return sheaf.Unavailable.New("the server has sent no gossip key, or no addresses")
	}
	err := errors.Join(m.Dir.Write(GossipKeyFile, []byte(reply.Keyring[0]+"\n")), m.Dir.WriteJSON(ViewFile, reply.View))
	if err == nil && reply.RegionCAs != nil {
		err = m.Dir.WriteCertificates(RegionsFile, reply.RegionCAs...)
	}
	if err == nil && reply.Certificate != nil {
		err = m.Dir.WriteCertificates(CertFile, reply.Certificate)
	}
	return err
}

// nextKey returns the key with which the machine joins. It is saved first, so that a repeated join spends no second use.
func (m *Member) nextKey() (crypto.Signer, error) {
	if !m.Dir.Has(NextKeyFile) {
		key, err := pki.NewKey()
		if err == nil {
			err = m.Dir.Write(NextKeyFile, key)
		}
		if err != nil {
			return nil, err
		}
	}
	return m.Dir.Key(NextKeyFile)
}

// takeNextKey makes the next key the machine's, and has install write its certificate.
func (m *Member) takeNextKey(install func() error) error {
	key, err := m.Dir.Read(NextKeyFile)
	if err == nil {
		err = m.Dir.Write(KeyFile, key)
	}
	if err == nil {
		err = install()
	}
	if err == nil && m.Role == sheaf.MemberServer {
		_, err = m.Dir.SignOwn(m.Certificate)
	}
	if err != nil {
		return err
	}
	return m.Dir.Remove(NextKeyFile)
}

// IsComplete reports whether the machine has joined or bootstrapped a cluster, and is not joining again.
func (d Dir) IsComplete() bool { return d.Has(CertFile) && !d.Has(NextKeyFile) }

// Join spends a use of a token, and writes the member's files. It may be repeated after any interruption. It calls admitted before it
// replaces an earlier identity.
func (m *Member) Join(ctx context.Context, address string, token Token, admitted func() error) (*Reply, error) {
	if ca, err := m.Dir.Certificate(CAFile); m.Dir.Has(CAKeyFile) && (err != nil || pki.KeyDigest(ca) != token.CA) {
		return nil, sheaf.Conflict.Errorf("%s has the keys of another cluster", m.Dir.Path("keys")).
			WithHint("move the data directory aside")
	}
	if m.Role == sheaf.MemberClient && slices.ContainsFunc(ServerKeyFiles, m.Dir.Has) {
		return nil, sheaf.Conflict.Errorf("%s has the private keys of a server, which tasks must not read", m.Dir.Path("keys")).
			WithHint("delete that directory; the other servers have the same keys")
	}
	key, err := m.nextKey()
	if err != nil {
		return nil, err
	}
	var expires time.Time
	if m.Role == sheaf.MemberServer {
		expires = time.Now().Add(m.Certificate.Validity).Truncate(time.Second) // as it will sign it
	}
	hello := m.hello(expires)
	hello.Token, hello.Secret = token.ID, token.Secret
	reply, err := m.call(ctx, []string{address}, token.CA, key, hello)
	if err != nil {
		return nil, err
	}
	if ca, err := x509.ParseCertificate(reply.CA); err != nil || pki.KeyDigest(ca) != token.CA {
		return nil, sheaf.Denied.New("the server has sent another CA than the token's")
	}
	if err := errors.Join(admitted(), m.Dir.Remove(CertFile), m.Dir.WriteCertificates(CAFile, reply.CA)); err != nil {
		return nil, err
	}
	for _, name := range ServerKeyFiles {
		if m.Role == sheaf.MemberServer {
			err = errors.Join(err, m.Dir.Write(name, reply.Keys[name]))
		}
	}
	if err != nil {
		return nil, err
	}
	return reply, m.takeNextKey(func() error { return m.save(reply) })
}
