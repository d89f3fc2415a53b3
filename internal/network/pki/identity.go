// Package pki identifies agents and people by X.509 certificates, and creates such certificates. A cluster has its own
// small CA. Each certificate contains role, region and name in DNS names that end in ".sheaf", which does not
// exist in the DNS.
//
// [Keys] holds an agent's own certificate and the CAs that it trusts. It may be used while it is reloaded. The
// callers decide what a role may do.
package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Role is the role of a certificate's holder in the cluster.
type Role string

// The roles. A process that is both server and client has a server's certificate.
const (
	Server Role = "server"
	Client Role = "client"
	CLI    Role = "cli" // a person or program that uses the HTTP API; it cannot use RPC
	// Transient is a client that has joined with a token. No certificate can have this role.
	Transient Role = "transient"
)

var roles = []Role{Server, Client, CLI}

// suffix is the ending of the DNS names that contain an identity.
const suffix = ".sheaf"

// Identity identifies the holder of a certificate.
type Identity struct {
	Role   Role
	Region string
	Name   string // of the agent, and of its node if it is a client
}

// String returns the identity as a DNS name, "web1.client.global.sheaf".
func (id Identity) String() string { return id.Name + "." + id.group() }

// group returns the DNS name shared by all holders of this role in the region.
func (id Identity) group() string { return string(id.Role) + "." + id.Region + suffix }

// Check returns an error if the identity is not valid for a new certificate.
func (id Identity) Check() error {
	if !slices.Contains(roles, id.Role) {
		return sheaf.Invalid.Errorf("role %q is unknown", id.Role).WithField("role").WithHint("known: server, client, cli")
	}
	if err := sheaf.CheckName("region", id.Region); err != nil {
		return err
	}
	return sheaf.CheckName("agent", id.Name)
}

// errNoIdentity is the error for a certificate without an identity.
var errNoIdentity = errors.New(
	"the certificate names no agent: it needs exactly the two DNS names ROLE.REGION.sheaf and NAME.ROLE.REGION.sheaf")

// ParseIdentity reads the identity from a certificate. [Keys.Verify] checks whether the certificate can be trusted.
// Exactly two of its DNS names must end in ".sheaf", and the longer one must be the shorter one with a name in front.
func ParseIdentity(cert *x509.Certificate) (Identity, error) {
	var identityNames []string
	for _, name := range cert.DNSNames {
		if strings.HasSuffix(name, suffix) {
			identityNames = append(identityNames, name)
		}
	}
	if len(identityNames) != 2 {
		return Identity{}, errNoIdentity
	}
	group, full := identityNames[0], identityNames[1]
	if len(group) > len(full) {
		group, full = full, group
	}
	name, ok := strings.CutSuffix(full, "."+group)
	if !ok {
		return Identity{}, errNoIdentity
	}
	role, region, ok := strings.Cut(strings.TrimSuffix(group, suffix), ".")
	if !ok {
		return Identity{}, errNoIdentity
	}
	id := Identity{Role: Role(role), Region: region, Name: name}
	if err := id.Check(); err != nil {
		return Identity{}, fmt.Errorf("the certificate names no agent: %w", err)
	}
	return id, nil
}
