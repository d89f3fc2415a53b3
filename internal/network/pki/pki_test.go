package pki_test

import (
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/sheaf"
)

const year = 365 * 24 * time.Hour

func parse(t *testing.T, p pki.Pair) *x509.Certificate {
	t.Helper()
	certs, err := pki.ReadCertificates(p.Cert)
	if err != nil {
		t.Fatal(err)
	}
	return certs[0]
}

func TestIdentityIsReadStrictly(t *testing.T) {
	for _, c := range []struct {
		names string
		want  string // an identity, or empty if the certificate is rejected
	}{
		{"server.global.sheaf s1.server.global.sheaf", "s1.server.global.sheaf"},
		{"s1.server.global.sheaf localhost server.global.sheaf www.example.com", "s1.server.global.sheaf"},
		{"client.eu-1.sheaf web.1_x.client.eu-1.sheaf", "web.1_x.client.eu-1.sheaf"},
		{"client.a.b.sheaf n.client.a.b.sheaf", "n.client.a.b.sheaf"},
		{"client.global.sheaf server.client.global.sheaf", "server.client.global.sheaf"}, // a client called "server"
		{"cli.global.sheaf jane.cli.global.sheaf", "jane.cli.global.sheaf"},
		{"", ""},
		{"localhost", ""},
		{"server.global.sheaf", ""},
		{"s1.server.global.sheaf", ""},
		{"server.global.sheaf s1.client.global.sheaf", ""},
		{"server.global.sheaf server.global.sheaf", ""},
		{"server.global.sheaf .server.global.sheaf", ""},
		{"server.global.sheaf s1.server.global.sheaf s2.server.global.sheaf", ""},
		{"client.global.sheaf c.client.global.sheaf server.global.sheaf", ""},
		{"server.global.sheaf xserver.global.sheaf", ""},
		{"admin.global.sheaf a.admin.global.sheaf", ""},
		{"SERVER.global.sheaf a.SERVER.global.sheaf", ""},
		{"server..sheaf a.server..sheaf", ""},
		{"server.sheaf a.server.sheaf", ""},
		{"server.global.sheaf *.server.global.sheaf", ""},
	} {
		id, err := pki.ParseIdentity(&x509.Certificate{DNSNames: strings.Fields(c.names)})
		if (err == nil) != (c.want != "") || err == nil && id.String() != c.want {
			t.Errorf("%s: %v, %v; want %q", c.names, id, err, c.want)
		}
	}
}

func TestCertificates(t *testing.T) {
	a := pkitest.New(t)
	ca := parse(t, a.Pair())
	if !ca.IsCA || !ca.MaxPathLenZero || ca.MaxPathLen != 0 || ca.KeyUsage&x509.KeyUsageCertSign == 0 {
		t.Errorf("got %+v, want a CA that can sign only leaves", ca)
	}
	for role, serves := range map[pki.Role]bool{pki.Server: true, pki.Client: true, pki.CLI: false} {
		id := pki.Identity{Role: role, Region: "eu", Name: "n1"}
		cert := parse(t, a.Issue(id, time.Now()))
		if got, err := pki.ParseIdentity(cert); err != nil || got != id {
			t.Errorf("%s: got identity %v, %v, want %v", role, got, err, id)
		}
		if cert.IsCA || cert.KeyUsage != x509.KeyUsageDigitalSignature {
			t.Errorf("%s: got a certificate that can sign, want a leaf", role)
		}
		roots := x509.NewCertPool()
		roots.AddCert(ca)
		_, err := cert.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
		if (err == nil) != serves {
			t.Errorf("%s: verify for serving: got %v, want valid %t", role, err, serves)
		}
		if err := cert.VerifyHostname("127.0.0.1"); err != nil {
			t.Errorf("%s: HTTPS on loopback: %v", role, err)
		}
	}
}

// TestSameDays: a CA and its certificates can have the same number of days.
func TestSameDays(t *testing.T) {
	now := time.Now()
	issuer, err := pki.NewCA(now, year)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := pki.Issue(issuer, pki.Request{Identity: pki.Identity{Role: pki.Client, Region: "eu", Name: "n"}, Validity: year},
		now.Add(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := parse(t, cert).NotAfter, parse(t, issuer).NotAfter; !got.Equal(want) {
		t.Errorf("the certificate expires at %v, want the expiry of its CA, %v", got, want)
	}
}

func TestIssueRejects(t *testing.T) {
	a := pkitest.New(t)
	good := pki.Request{Identity: pki.Identity{Role: pki.Client, Region: "eu", Name: "n"}, Validity: time.Hour}
	for name, change := range map[string]func(*pki.Request){
		"unknown role":         func(r *pki.Request) { r.Role = "root" },
		"no name":              func(r *pki.Request) { r.Name = "" },
		"name with a slash":    func(r *pki.Request) { r.Name = "../x" },
		"region with a space":  func(r *pki.Request) { r.Region = "a b" },
		"no time":              func(r *pki.Request) { r.Validity = 0 },
		"outlives its CA":      func(r *pki.Request) { r.Validity = 20 * year },
		"another identity":     func(r *pki.Request) { r.DNS = []string{"server.eu.sheaf"} },
		"the same in capitals": func(r *pki.Request) { r.DNS = []string{"server.eu.SHEAF"} },
		"no DNS name":          func(r *pki.Request) { r.DNS = []string{"a b"} },
		"an empty DNS name":    func(r *pki.Request) { r.DNS = []string{""} },
		"too many names":       func(r *pki.Request) { r.IPs = make([]net.IP, 100) },
	} {
		r := good
		change(&r)
		if _, err := pki.Issue(a.Pair(), r, time.Now()); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: got %v, want class invalid", name, err)
		}
	}
	if _, err := pki.Issue(a.Issue(good.Identity, time.Now()), good, time.Now()); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("issuer is not a CA: got %v, want class invalid", err)
	}
	mixed := pki.Pair{Cert: a.Pair().Cert, Key: pkitest.New(t).Pair().Key}
	if _, err := pki.Issue(mixed, good, time.Now()); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("mismatched key: got %v, want class invalid", err)
	}
}

func TestVerify(t *testing.T) {
	a, other := pkitest.New(t), pkitest.New(t)
	keys := a.Keys(pki.Server, "eu", "s1")
	id := pki.Identity{Role: pki.Client, Region: "eu", Name: "c1"}
	now := time.Now()
	for _, c := range []struct {
		name    string
		chain   []*x509.Certificate
		wantMsg string
	}{
		{"good", []*x509.Certificate{parse(t, a.Issue(id, now))}, ""},
		{"expired", []*x509.Certificate{parse(t, a.Issue(id, now.Add(-2*year)))}, "expired"},
		{"not yet good", []*x509.Certificate{parse(t, a.Issue(id, now.Add(year)))}, "expired or is not yet valid"},
		{"another CA", []*x509.Certificate{parse(t, other.Issue(id, now))}, "unknown authority"},
		{"another CA, with it", []*x509.Certificate{parse(t, other.Issue(id, now)), parse(t, other.Pair())}, "unknown authority"},
		{"the CA itself", []*x509.Certificate{parse(t, a.Pair())}, "names no agent"},
		{"none", nil, "no certificate"},
	} {
		got, err := keys.Verify(c.chain, x509.ExtKeyUsageClientAuth)
		if c.wantMsg == "" && (err != nil || got != id) || c.wantMsg != "" && (err == nil || !strings.Contains(err.Error(), c.wantMsg)) {
			t.Errorf("%s: %v, %v; want %q", c.name, got, err, c.wantMsg)
		}
	}
	cli := parse(t, a.Issue(pki.Identity{Role: pki.CLI, Region: "eu", Name: "jane"}, now))
	if _, err := keys.Verify([]*x509.Certificate{cli}, x509.ExtKeyUsageServerAuth); err == nil {
		t.Error("CLI certificate as a server's: got no error, want one")
	}
}

func TestLoadKeysErrors(t *testing.T) {
	a, other := pkitest.New(t), pkitest.New(t)
	id := pki.Identity{Role: pki.Server, Region: "eu", Name: "s1"}
	for name, change := range map[string]func(*pki.Files){
		"no such file":          func(f *pki.Files) { f.Key = "/nowhere/key.pem" },
		"another CA":            func(f *pki.Files) { f.CA = other.CA() },
		"no CA":                 func(f *pki.Files) { f.CA = f.Cert },
		"key and cert exchange": func(f *pki.Files) { f.Cert, f.Key = f.Key, f.Cert },
		"another's key":         func(f *pki.Files) { f.Key = a.Files(pki.Identity{Role: pki.Server, Region: "eu", Name: "s2"}).Key },
		"no PEM":                func(f *pki.Files) { writeFile(t, f.CA+".txt", []byte("hello")); f.CA += ".txt" },
		"trailing text":         func(f *pki.Files) { writeFile(t, f.CA+".txt", append(a.Pair().Cert, "more"...)); f.CA += ".txt" },
		"a huge file":           func(f *pki.Files) { writeFile(t, f.CA+".txt", make([]byte, 2<<20)); f.CA += ".txt" },
		"a key among the certificates": func(f *pki.Files) {
			writeFile(t, f.CA+".txt", append(a.Pair().Cert, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("x")})...))
			f.CA += ".txt"
		},
	} {
		f := a.Files(id)
		change(&f)
		_, err := pki.LoadKeys(f)
		if sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: got %v, want class invalid", name, err)
		}
	}
}

// TestCertificateNotValidNow: if a machine boots with a wrong clock, its agent must not exit with a configuration
// error, because its unit would never start it again.
func TestCertificateNotValidNow(t *testing.T) {
	a := pkitest.New(t)
	id := pki.Identity{Role: pki.Client, Region: "eu", Name: "c1"}
	for name, from := range map[string]time.Time{"expired": time.Now().Add(-2 * year), "not yet valid": time.Now().Add(year / 2)} {
		f := a.Files(id)
		overwrite(t, &f, a.Issue(id, from))
		if _, err := pki.LoadKeys(f); sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), f.Cert) {
			t.Errorf("%s: got %v, want class unavailable with the path", name, err)
		}
	}
}

func writeFile(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func overwrite(t *testing.T, f *pki.Files, p pki.Pair) {
	t.Helper()
	writeFile(t, f.Cert, p.Cert)
	writeFile(t, f.Key, p.Key)
}

// Certificates expire, and CAs are replaced, while agents run.
func TestReload(t *testing.T) {
	a, next := pkitest.New(t), pkitest.New(t)
	id := pki.Identity{Role: pki.Server, Region: "eu", Name: "s1"}
	f := a.Files(id)
	keys, err := pki.LoadKeys(f)
	if err != nil {
		t.Fatal(err)
	}
	if changed, err := keys.Reload(); changed || err != nil {
		t.Errorf("reload of unchanged files: got %v, %v, want no change", changed, err)
	}
	first := keys.Certificate()

	writeFile(t, f.Cert, []byte("half written"))
	if changed, err := keys.Reload(); changed || err == nil || keys.Certificate() != first {
		t.Errorf("reload of a corrupt file: got %v, %v, want an error and the old certificate", changed, err)
	}
	overwrite(t, &f, a.Issue(pki.Identity{Role: pki.Server, Region: "eu", Name: "s2"}, time.Now()))
	if _, err := keys.Reload(); sheaf.ClassOf(err) != sheaf.Conflict || keys.Certificate() != first {
		t.Errorf("reload with another identity: got %v, want class conflict and the old certificate", err)
	}
	overwrite(t, &f, a.Issue(id, time.Now()))
	if changed, err := keys.Reload(); !changed || err != nil || keys.Certificate() == first {
		t.Errorf("reload of a new certificate: got %v, %v, want a change", changed, err)
	}

	// Both CAs are trusted while the certificates are replaced one by one.
	foreign := []*x509.Certificate{parse(t, next.Issue(id, time.Now()))}
	if _, err := keys.Verify(foreign, x509.ExtKeyUsageClientAuth); err == nil {
		t.Error("the next CA is trusted before the reload, want an error")
	}
	writeFile(t, f.CA, append(a.Pair().Cert, next.Pair().Cert...))
	if changed, err := keys.Reload(); !changed || err != nil {
		t.Errorf("reload with two CAs: got %v, %v, want a change", changed, err)
	}
	if _, err := keys.Verify(foreign, x509.ExtKeyUsageClientAuth); err != nil {
		t.Errorf("the next CA: %v", err)
	}
}

// TestTrust: the CAs of other clusters are distinguished, and replaced while agents run.
func TestTrust(t *testing.T) {
	own, other, next := pkitest.New(t), pkitest.New(t), pkitest.New(t)
	file := t.TempDir() + "/regions.pem"
	writeFile(t, file, other.Pair().Cert)
	trust, err := pki.LoadTrust(own.Keys(pki.Server, "global", "s1"), file)
	if err != nil {
		t.Fatal(err)
	}
	id := pki.Identity{Role: pki.Server, Region: "global", Name: "s1"}
	verify := func(a *pkitest.Authority) (pki.Holder, error) {
		return trust.Verify([]*x509.Certificate{parse(t, a.Issue(id, time.Now()))}, x509.ExtKeyUsageClientAuth)
	}
	local, err := verify(own)
	if err != nil || local.Identity != id || len(trust.OwnCAIDs()) != 1 || local.CAID != trust.OwnCAIDs()[0] {
		t.Errorf("server of this cluster: got %+v, %v, want its identity and CA", local, err)
	}
	remote, err := verify(other)
	if err != nil || remote.Identity != id || remote.CAID == local.CAID {
		t.Errorf("server of another cluster: got %+v, %v, want its identity and another CA", remote, err)
	}
	if _, err := verify(next); err == nil {
		t.Error("CA that is not in the file: got no error, want one")
	}
	if _, err := trust.Verify(nil, x509.ExtKeyUsageClientAuth); err == nil {
		t.Error("empty chain: got no error, want one")
	}
	writeFile(t, file, []byte("half written"))
	if changed, err := trust.Reload(); changed || sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("reload of a corrupt file: got %v, %v, want class invalid", changed, err)
	}
	writeFile(t, file, next.Issue(id, time.Now()).Cert)
	if changed, err := trust.Reload(); changed || sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("reload of a leaf certificate: got %v, %v, want class invalid", changed, err)
	}
	if _, err := verify(other); err != nil {
		t.Errorf("after a failed reload: %v", err)
	}
	writeFile(t, file, next.Pair().Cert)
	if changed, err := trust.Reload(); !changed || err != nil {
		t.Errorf("reload of another CA: got %v, %v, want a change", changed, err)
	}
	if _, err := verify(next); err != nil {
		t.Errorf("the new CA: %v", err)
	}
	if _, err := verify(other); err == nil {
		t.Error("old CA: got no error, want one")
	}
}

// TestPrivateKeys: agents of one process trust each other and nobody else, whatever the clock says.
func TestPrivateKeys(t *testing.T) {
	var keys []*pki.Keys
	for range 2 {
		p, err := pki.NewPrivate("eu")
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"dev", "dev-2"} {
			k, err := p.Keys(pki.Client, name)
			if err != nil {
				t.Fatal(err)
			}
			if changed, err := k.Reload(); changed || err != nil {
				t.Errorf("reload: got %v, %v, want no change", changed, err)
			}
			keys = append(keys, k)
		}
	}
	for i, k := range keys {
		for j, other := range keys {
			id, err := k.Verify([]*x509.Certificate{other.Certificate().Leaf}, x509.ExtKeyUsageServerAuth)
			if own := i/2 == j/2; own != (err == nil) || own && id != other.Identity() {
				t.Errorf("%d verifies %d: got %s, %v, want trusted %t", i, j, id, err, own)
			}
		}
		for _, years := range []int{-10, 10} {
			if when, leaf := time.Now().AddDate(years, 0, 0), k.Certificate().Leaf; when.Before(leaf.NotBefore) ||
				when.After(leaf.NotAfter) {
				t.Errorf("got validity %s to %s, want it to include %s", leaf.NotBefore, leaf.NotAfter, when)
			}
		}
	}
}

func BenchmarkPrivate(b *testing.B) {
	for b.Loop() {
		p, err := pki.NewPrivate("eu")
		if err != nil {
			b.Fatal(err)
		}
		if _, err := p.Keys(pki.Server, "dev"); err != nil {
			b.Fatal(err)
		}
	}
}
