package api_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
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

// fakeAgent records the requests that it gets.
type fakeAgent struct {
	mu  sync.Mutex
	got []string
}

func (a *fakeAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.got = append(a.got, strings.TrimSpace(r.Method+" "+r.URL.Path+" "+string(body)))
	reply := "{}"
	if strings.HasSuffix(r.URL.Path, "/regions") {
		reply = `["global"]`
	}
	_, _ = io.WriteString(w, reply)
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

// setCertificate gives a server a certificate, and returns the file with its CA.
func setCertificate(t *testing.T, s *httptest.Server) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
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
