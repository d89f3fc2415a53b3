package membership

import (
	"crypto/x509"
	"net"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/pki"
)

// DefaultLifetime is how long a member's certificate is valid.
const DefaultLifetime = 90 * 24 * time.Hour

// IsDue reports whether a certificate is to be renewed: a third of its lifetime has passed.
func IsDue(expires, now time.Time, lifetime time.Duration) bool {
	return expires.Sub(now) < lifetime*2/3
}

// NewRequest describes the certificate of a machine. It names only loopback, so that a client cannot pose as a server's HTTPS address.
func NewRequest(role pki.Role, name string, lifetime time.Duration) pki.Request {
	return pki.Request{Identity: pki.Identity{Role: role, Region: Region, Name: name}, Validity: lifetime,
		DNS: []string{"localhost"}, IPs: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}}
}

// SignOwn gives a server a new certificate, if it has none, or if that is due or has other names. This needs no other server.
func (d Dir) SignOwn(r pki.Request) (*x509.Certificate, error) {
	old, err := d.Certificate(CertFile)
	if err != nil {
		old = new(x509.Certificate)
	} else if id, _ := pki.ParseIdentity(old); id != r.Identity || !IsDue(old.NotAfter, time.Now(), r.Validity) && hasNames(old, r) {
		return old, nil // loading the keys reports another identity
	}
	signer, err := d.Signer()
	if err != nil {
		return nil, err
	}
	key, err := d.Key(KeyFile)
	if err != nil {
		return nil, err
	}
	cert, err := signer.Sign(r, key.Public(), time.Now(), old.NotAfter)
	if err != nil {
		return nil, err
	}
	if cert.NotAfter.Equal(old.NotAfter) && hasNames(old, r) { // both end with the CA
		return old, nil
	}
	return cert, d.WriteCertificates(CertFile, cert.Raw)
}

func hasNames(cert *x509.Certificate, r pki.Request) bool {
	const identityNames = 2
	return len(cert.DNSNames) >= identityNames && slices.Equal(cert.DNSNames[identityNames:], r.DNS) &&
		slices.EqualFunc(cert.IPAddresses, r.IPs, net.IP.Equal)
}
