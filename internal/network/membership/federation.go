package membership

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

// Federation names the authoritative region that a new region joins.
type Federation struct {
	Address string
	Token   Token
}

// federate makes the region a member of the authoritative one, and returns that with the CAs of all regions.
func (m *Member) federate(ctx context.Context, region string, f *Federation) (*Authority, [][]byte, error) {
	reply, err := m.callAsRegion(ctx, []string{f.Address}, region, f.Token)
	if err != nil {
		return nil, nil, err
	}
	return &Authority{Region: reply.Region, CA: f.Token.CA, Servers: reply.Servers}, reply.RegionCAs,
		m.Dir.Write(FederationKeyFile, reply.Keys[FederationKeyFile])
}

// callAsRegion sends a hello with the key of the CA, which all servers of the region have.
func (m *Member) callAsRegion(ctx context.Context, addresses []string, region string, token Token) (*Reply, error) {
	ca, caErr := m.Dir.Certificate(CAFile)
	key, keyErr := m.Dir.Key(CAKeyFile)
	if err := errors.Join(caErr, keyErr); err != nil {
		return nil, err
	}
	return m.call(ctx, addresses, token.CA, key, Hello{Name: region, Role: sheaf.MemberRegion, Level: level.Newest, CA: ca.Raw,
		Expires: ca.NotAfter, Token: token.ID, Secret: token.Secret})
}

// FederateLater makes a running region a member of an authoritative one, or lets it return to one that has forgotten it. It spends
// nothing if the region is a member. A region that is alone may take another name.
func (m *Member) FederateLater(ctx context.Context, region string, f *Federation) error {
	view, viewErr := m.Dir.View()
	own, caErr := m.Dir.Certificate(CAFile)
	trusted, regionsErr := m.Dir.Certificates(RegionsFile)
	if err := errors.Join(viewErr, caErr, regionsErr); err != nil {
		return err
	}
	isAlone := !slices.ContainsFunc(trusted, func(ca *x509.Certificate) bool { return !ca.Equal(own) })
	switch {
	case f.Token.CA == pki.KeyDigest(own):
		return sheaf.Conflict.New("the token is of this region").WithField("federate").WithHint("create it in the region to join")
	case view.Authority == nil && !isAlone:
		return sheaf.Conflict.Errorf("region %s is authoritative for others, and cannot join another federation", view.Region).
			WithField("federate").WithHint("let the other cluster join this one, or first remove them with `agent region remove -force`")
	case region != view.Region && !isAlone:
		return sheaf.Conflict.Errorf("this machine is a server of region %s already", view.Region).WithField("region")
	}
	authority, cas, err := m.federate(ctx, region, f)
	if err != nil {
		return err
	}
	needsRestart := !view.follows() || view.Authority.CA != authority.CA
	view.Region, view.Authority = region, authority
	save := func() error {
		return errors.Join(m.Dir.WriteJSON(ViewFile, view), m.Dir.WriteCertificates(RegionsFile, cas...))
	}
	if needsRestart {
		return m.Dir.requestRestart(save)
	}
	return save()
}

// FollowAuthority asks the authoritative region, if that is another, for its servers and for the CAs of all regions.
func (m *Member) FollowAuthority(ctx context.Context) error {
	view, err := m.Dir.View()
	if err != nil || !view.follows() {
		return err
	}
	authority := view.Authority
	reply, err := m.callAsRegion(ctx, rpcAddresses(authority.Servers), view.Region, Token{CA: authority.CA})
	if err != nil {
		return fmt.Errorf("ask region %s for the CAs of the regions: %w", authority.Region, err)
	}
	if view, err = m.Dir.View(); err != nil || !view.follows() || view.Authority.CA != authority.CA { // an operator may have changed it
		return err
	}
	view.Authority.Servers = reply.Servers
	return errors.Join(m.Dir.WriteJSON(ViewFile, view), m.Dir.WriteCertificates(RegionsFile, reply.RegionCAs...))
}

func (v View) follows() bool { return v.Authority != nil && !v.Authority.IsRemoved }

// MayDistrust reports whether the region decides itself to trust another one. Otherwise the authoritative region does.
func (v View) MayDistrust(region string) bool { return !v.follows() || v.Authority.Region == region }

// Distrust takes a region out of the server's files, if it may. caID is a prefix of the digest of its CA, or "" if that is unknown.
func (d Dir) Distrust(region, caID string) error {
	view, err := d.View()
	if err != nil || !view.MayDistrust(region) {
		return err
	}
	if view.Authority != nil && view.Authority.Region == region {
		view.Authority.IsRemoved, view.Authority.Servers, caID = true, nil, view.Authority.CA
		if err := d.WriteJSON(ViewFile, view); err != nil {
			return err
		}
	}
	trusted, err := d.Certificates(RegionsFile)
	if err != nil || caID == "" {
		return err
	}
	var kept [][]byte
	for _, ca := range trusted {
		if !strings.HasPrefix(pki.KeyDigest(ca), caID) {
			kept = append(kept, ca.Raw)
		}
	}
	return d.WriteCertificates(RegionsFile, kept...)
}

// TakeAuthority makes the server's region authoritative at its next start, if it has removed the one that was.
func (d Dir) TakeAuthority() error {
	view, err := d.View()
	if err != nil || view.Authority == nil || !view.Authority.IsRemoved {
		return err
	}
	own, err := d.Certificate(CAFile)
	if err != nil {
		return err
	}
	view.Authority = nil
	return d.requestRestart(func() error {
		return errors.Join(d.WriteCertificates(RegionsFile, own.Raw), d.WriteJSON(ViewFile, view))
	})
}
