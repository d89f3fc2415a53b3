package api_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// fakeAgent records the requests that it gets. If version010 is set, it responds like 0.1.0, which does not have the paths that
// name a region.
type fakeAgent struct {
	version010 bool
	denySelf   bool // the caller may not read the agent's region

	mu  sync.Mutex
	got []string
}

func (a *fakeAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.got = append(a.got, strings.TrimSpace(r.Method+" "+r.URL.Path+" "+string(body)))
	reject := func(status int, code, detail string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"status":%d,"code":%q,"detail":%q}`, status, code, detail)
	}
	switch {
	case a.version010 && strings.HasPrefix(r.URL.Path, "/v1/region/"):
		reject(http.StatusNotFound, "not_found", "there is nothing at "+r.Method+" "+r.URL.Path)
	case r.URL.Path == "/v1/agent/self" && a.denySelf:
		reject(http.StatusForbidden, "denied", "the token lacks read-agent")
	case r.URL.Path == "/v1/agent/self":
		_, _ = io.WriteString(w, `{"version":"1.0","region":"global"}`)
	case strings.HasSuffix(r.URL.Path, "/regions"):
		_, _ = io.WriteString(w, `["global"]`)
	default:
		_, _ = io.WriteString(w, "{}")
	}
}

// requests returns the requests since the last call.
func (a *fakeAgent) requests() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	got := strings.Join(a.got, ", ")
	a.got = nil
	return got
}

func connect(t *testing.T, conf api.Config) *api.Client {
	t.Helper()
	c, err := api.New(conf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestRegion(t *testing.T) {
	a := &fakeAgent{}
	s := httptest.NewServer(a)
	defer s.Close()
	c := connect(t, api.Config{Address: s.URL, Region: "eu"})
	if err := c.Alive(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := c.RestoreSnapshot(t.Context(), strings.NewReader("state"), false); err != nil {
		t.Error(err)
	}
	if got, want := a.requests(), "GET /v1/region/eu/livez, PUT /v1/region/eu/operator/snapshot state"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if _, err := api.New(api.Config{Region: "e/u"}); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("invalid region: got %v, want Invalid", err)
	}
}

// TestOwnRegionOfOldAgent: the name of the agent's own region changes nothing.
func TestOwnRegionOfOldAgent(t *testing.T) {
	a := &fakeAgent{version010: true}
	s := httptest.NewServer(a)
	defer s.Close()
	c := connect(t, api.Config{Address: s.URL, Region: "global"})
	if _, err := c.RestoreSnapshot(t.Context(), strings.NewReader("state"), false); err != nil {
		t.Error(err)
	}
	if names, err := c.Regions(t.Context()); err != nil || len(names) != 1 {
		t.Errorf("got %q, %v, want one region", names, err)
	}
	if got, want := a.requests(),
		"GET /v1/region/global/livez, GET /v1/agent/self, GET /livez, PUT /v1/operator/snapshot state, GET /v1/regions"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// TestOtherRegionOfOldAgent: nothing happens in the agent's own region.
func TestOtherRegionOfOldAgent(t *testing.T) {
	a := &fakeAgent{version010: true}
	s := httptest.NewServer(a)
	defer s.Close()
	c := connect(t, api.Config{Address: s.URL, Region: "eu"})
	for range 2 {
		_, err := c.Stop(t.Context(), "r")
		var e *sheaf.Error
		if !errors.As(err, &e) || e.Class != sheaf.Unsupported ||
			!strings.Contains(e.Msg, `its version 1.0 knows only its own region, "global"`) || e.Hint == "" {
			t.Errorf("got %v, want Unsupported with the version and a hint", err)
		}
		if got, want := a.requests(), "POST /v1/region/eu/job/r/stop {}, GET /v1/agent/self"; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// TestRegionFromCertificateOfOldAgent: a token that may not read the agent's region is enough with TLS, because the
// certificate names the region.
func TestRegionFromCertificateOfOldAgent(t *testing.T) {
	a := &fakeAgent{version010: true, denySelf: true}
	plain := httptest.NewServer(a)
	defer plain.Close()
	if err := connect(t, api.Config{Address: plain.URL, Region: "global"}).Alive(t.Context()); sheaf.ClassOf(err) != sheaf.Denied {
		t.Errorf("without TLS: got %v, want Denied", err)
	}
	tlsServer := httptest.NewUnstartedServer(a)
	ca := setCertificate(t, tlsServer, "s1.server.global.sheaf", "server.global.sheaf")
	tlsServer.StartTLS()
	defer tlsServer.Close()
	for region, want := range map[string]sheaf.Class{"global": "", "eu": sheaf.Unsupported} {
		err := connect(t, api.Config{Address: tlsServer.URL, Region: region, CACert: ca}).Alive(context.Background())
		if (err != nil) != (want != "") || err != nil && sheaf.ClassOf(err) != want {
			t.Errorf("with TLS, region %s: got %v, want class %q", region, err, want)
		}
	}
}

// setCertificate gives a server a certificate with these names, and returns the file with its CA.
func setCertificate(t *testing.T, s *httptest.Server, names ...string) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), DNSNames: names, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// TestTLSFailures: the common errors in a TLS setup are recognized without the wording of Go's messages.
func TestTLSFailures(t *testing.T) {
	plain := httptest.NewServer(&fakeAgent{})
	defer plain.Close()
	mutual := httptest.NewUnstartedServer(&fakeAgent{})
	ca := setCertificate(t, mutual)
	mutual.TLS.ClientAuth = tls.RequireAnyClientCert
	mutual.StartTLS()
	defer mutual.Close()
	for address, want := range map[string]string{
		"https://" + plain.Listener.Addr().String(): "speaks plain HTTP",
		"http://" + mutual.Listener.Addr().String(): "requires HTTPS",
		mutual.URL: "requires a client certificate",
	} {
		err := connect(t, api.Config{Address: address, CACert: ca}).Alive(t.Context())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", address, err, want)
		}
	}
}
