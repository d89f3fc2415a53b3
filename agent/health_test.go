package agent

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
)

func TestNotReadyWithExpiredCertificate(t *testing.T) {
	ca := pkitest.New(t)
	conf := securedConfig(ca, pki.Server, "s1", gossip.NewKey())
	a := startAgent(t, conf)
	pair, err := pki.Issue(ca.Pair(), pki.Request{Identity: pki.Identity{Role: pki.Server, Region: "eu", Name: "s1"},
		DNS: []string{"localhost"}, Validity: time.Hour}, time.Now().Add(3*time.Second-time.Hour))
	if err == nil {
		err = errors.Join(os.WriteFile(conf.TLS.Cert, pair.Cert, 0o600), os.WriteFile(conf.TLS.Key, pair.Key, 0o600), a.Reload())
	}
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Until(a.keys.Expires().Add(time.Millisecond))) // only the clock expires a certificate
	if got := a.health(t.Context()); got.Ready || !strings.Contains(strings.Join(got.Reasons, "; "), "the certificate expired") {
		t.Errorf("got %+v, want the expired certificate as a reason", got)
	}
}
