// Package pkitest creates certificates for tests.
package pkitest

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/pki"
)

const year = 365 * 24 * time.Hour

var loopback = []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}

// Authority signs the certificates of a test.
type Authority struct {
	t    testing.TB
	dir  string
	pair pki.Pair
}

// New creates a CA that is three years old, so that it can also issue expired certificates.
func New(t testing.TB) *Authority {
	t.Helper()
	pair, err := pki.NewCA(time.Now().Add(-3*year), 10*year)
	if err != nil {
		t.Fatal(err)
	}
	a := &Authority{t: t, dir: t.TempDir(), pair: pair}
	a.write("ca.pem", pair.Cert)
	return a
}

// CA returns the name of the file with the CA's certificate.
func (a *Authority) CA() string { return filepath.Join(a.dir, "ca.pem") }

// Pair returns the CA's certificate and key.
func (a *Authority) Pair() pki.Pair { return a.pair }

// Issue signs a certificate that is valid for this machine, for a year from when, which may be in the past.
func (a *Authority) Issue(id pki.Identity, issuedAt time.Time) pki.Pair {
	a.t.Helper()
	p, err := pki.Issue(a.pair, pki.Request{Identity: id, DNS: []string{"localhost"}, IPs: loopback, Validity: year}, issuedAt)
	if err != nil {
		a.t.Fatal(err)
	}
	return p
}

// Files returns the files of a new certificate. Another call for the same identity overwrites them.
func (a *Authority) Files(id pki.Identity) pki.Files {
	a.t.Helper()
	p := a.Issue(id, time.Now())
	return pki.Files{CA: a.CA(), Cert: a.write(id.String()+".pem", p.Cert), Key: a.write(id.String()+"-key.pem", p.Key)}
}

// Keys returns the keys loaded from such files.
func (a *Authority) Keys(role pki.Role, region, name string) *pki.Keys {
	a.t.Helper()
	k, err := pki.LoadKeys(a.Files(pki.Identity{Role: role, Region: region, Name: name}))
	if err != nil {
		a.t.Fatal(err)
	}
	return k
}

// Certificate returns a certificate for crypto/tls. Unlike Keys it also works with certificates that agents reject to
// load.
func (a *Authority) Certificate(id pki.Identity, issuedAt time.Time) tls.Certificate {
	a.t.Helper()
	p := a.Issue(id, issuedAt)
	c, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		a.t.Fatal(err)
	}
	return c
}

func (a *Authority) write(name string, data []byte) string {
	a.t.Helper()
	path := filepath.Join(a.dir, name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		a.t.Fatal(err)
	}
	return path
}
