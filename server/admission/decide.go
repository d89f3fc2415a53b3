package admission

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"time"

	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// decide answers a hello as the leader. Nothing of the reply leaves before the log has the member.
func (d *Desk) decide(ctx context.Context, hello *membership.Hello) (*membership.Reply, error) {
	sender, err := x509.ParseCertificate(hello.Forwarded.Certificate)
	if err != nil {
		return nil, sheaf.Denied.New("the certificate of the handshake cannot be read")
	}
	m := state.Member{Name: hello.Name, Role: hello.Role, Key: pki.KeyDigest(sender)}
	if err := checkHello(hello, m.Key); err != nil {
		return nil, sheaf.Denied.New(err.Error())
	}
	snap := d.Log.Snapshot()
	old := snap.Member(m.Role, m.Name)
	if old == nil || old.Key != m.Key || old.Role != m.Role {
		if err := d.checkNewcomer(snap, hello); err != nil {
			return nil, err
		}
		old = nil
	}
	reply, err := d.prepareReply(hello)
	if err != nil {
		return nil, err
	}
	if err := d.describe(&m, old, hello, sender, reply); err != nil {
		return nil, err
	}
	if old == nil || old.Endpoints != m.Endpoints || old.ExpiresMs < m.ExpiresMs {
		row, err := json.Marshal(m)
		if err == nil {
			err = d.Log.WriteMember(ctx,
				&fsm.WriteMember{MemberJson: row, Token: hello.Token, SecretDigest: membership.Digest(hello.Secret)})
		}
		if err != nil {
			return nil, err
		}
	}
	if hello.Role != sheaf.MemberRegion {
		reply.Node = d.Log.MemberNode(hello.Name)
	}
	if hello.Role == sheaf.MemberServer {
		if err := d.dropFormerName(ctx, reply); err != nil {
			return nil, err
		}
	}
	return reply, d.addMembers(reply, hello.Role)
}

// dropFormerName deletes the member that stands for this region under the name that it had before it joined a federation.
func (d *Desk) dropFormerName(ctx context.Context, reply *membership.Reply) error {
	for m := range d.Log.Snapshot().Members() {
		if m.Role == sheaf.MemberRegion && m.Name != reply.Region && bytes.Equal(m.CA, reply.CA) {
			row, err := json.Marshal(m)
			if err != nil {
				return err
			}
			return d.Log.WriteMember(ctx, &fsm.WriteMember{MemberJson: row, Remove: true})
		}
	}
	return nil
}

// checkHello checks the fields that the log would store.
func checkHello(hello *membership.Hello, key string) error {
	if err := hello.Role.Check(); err != nil {
		return err
	}
	if err := sheaf.CheckName("name", hello.Name); err != nil {
		return err
	}
	switch hello.Role {
	case sheaf.MemberServer:
		return hello.Endpoints.Check()
	case sheaf.MemberRegion:
		if ca, err := x509.ParseCertificate(hello.CA); err != nil || !ca.IsCA || pki.KeyDigest(ca) != key {
			return sheaf.Invalid.New("a region must present its CA, and prove that it has that key")
		}
	case sheaf.MemberClient:
	}
	return nil
}

// checkNewcomer keeps what the log would reject out of it, and rejects what only the leader can know. The log checks the token again.
func (d *Desk) checkNewcomer(snap *state.Snapshot, hello *membership.Hello) error {
	if hello.Token == "" {
		return sheaf.Denied.Errorf("this %s is no member of the cluster", hello.Role).
			WithHint("it was removed, or the cluster was built anew: join with `agent cluster join -again`")
	}
	nowMs, err := d.Log.NowMs()
	if err != nil {
		return err
	}
	if err := snap.ClusterToken(hello.Token).Admits(membership.Digest(hello.Secret), hello.Role, nowMs); err != nil {
		return err
	}
	if hello.Role == sheaf.MemberServer && hello.Level < snap.Level() {
		return sheaf.Denied.Errorf("the cluster's log is at level %d, and this version supports levels up to %d",
			snap.Level(), hello.Level).WithHint("install the version of the other servers")
	}
	return nil
}

// prepareReply reads the files that a reply has, so that a token is not spent if one is missing.
func (d *Desk) prepareReply(hello *membership.Hello) (*membership.Reply, error) {
	reply := &membership.Reply{CA: d.Keys.CAs()[0]}
	var names []string
	switch hello.Role {
	case sheaf.MemberClient:
		reply.Keyring = d.Keyring()
		return reply, nil
	case sheaf.MemberServer:
		reply.Keyring, names = d.Keyring(), membership.ServerKeyFiles
	case sheaf.MemberRegion:
		names = []string{membership.FederationKeyFile}
	}
	err := d.Dir.ReadJSON(membership.ViewFile, &reply.View)
	if err == nil && hello.Role == sheaf.MemberRegion && reply.Authority != nil {
		return nil, sheaf.Denied.Errorf("only the authoritative region, %s, admits regions", reply.Authority.Region)
	}
	if err == nil && hello.Role == sheaf.MemberRegion && hello.Name == reply.Region {
		return nil, sheaf.Denied.Errorf("the federation has a region %q already", hello.Name).WithHint("choose another -region")
	}
	if hello.Token != "" {
		reply.Keys = map[string][]byte{}
		for i := 0; err == nil && i < len(names); i++ {
			reply.Keys[names[i]], err = d.Dir.Read(names[i])
		}
	}
	return reply, err
}

// describe completes a member, and signs a client's certificate if that is due. old is nil for a newcomer.
func (d *Desk) describe(m, old *state.Member, hello *membership.Hello, sender *x509.Certificate, reply *membership.Reply) error {
	expires := hello.Expires
	switch m.Role {
	case sheaf.MemberServer:
		m.Endpoints = hello.Endpoints
	case sheaf.MemberRegion:
		m.CA = hello.CA
	case sheaf.MemberClient:
		var known time.Time // a client's own word must not lengthen its certificate
		if old != nil {
			known = time.UnixMilli(old.ExpiresMs)
		}
		if expires = known; old != nil && !membership.IsDue(hello.Expires, time.Now(), d.Lifetime) {
			break
		}
		signer, err := d.Dir.Signer()
		if err != nil {
			return err
		}
		cert, err := signer.Sign(membership.NewRequest(pki.Client, m.Name, d.Lifetime), sender.PublicKey, time.Now(), known)
		if err != nil {
			return sheaf.Denied.New(err.Error())
		}
		reply.Certificate, expires = cert.Raw, cert.NotAfter
	}
	m.ExpiresMs = max(0, expires.UnixMilli())
	return nil
}

// addMembers adds the servers, and for servers and regions the CAs of all regions.
func (d *Desk) addMembers(reply *membership.Reply, role sheaf.MemberRole) error {
	reply.Servers = nil
	if role != sheaf.MemberClient { // a region that has become authoritative is no member of itself
		reply.RegionCAs = [][]byte{reply.CA}
	}
	for m := range d.Log.Snapshot().Members() {
		if m.Role == sheaf.MemberServer {
			reply.Servers = append(reply.Servers, m.Endpoints)
		} else if m.Role == sheaf.MemberRegion && role != sheaf.MemberClient && !bytes.Equal(m.CA, reply.CA) {
			reply.RegionCAs = append(reply.RegionCAs, m.CA)
		}
	}
	if reply.Authority == nil {
		return nil
	}
	cas, err := d.Dir.Certificates(membership.RegionsFile) // as the authoritative region has last listed them
	reply.RegionCAs = nil
	for _, ca := range cas {
		reply.RegionCAs = append(reply.RegionCAs, ca.Raw)
	}
	return err
}
