//go:build kubernetes

package kubernetes

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// stallingListener stops reading, for ever, from the first connection that brings more than 2 MB.
type stallingListener struct {
	net.Listener
	hasStalled atomic.Bool
	ended      <-chan struct{}
}

func (l *stallingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return &stallingConn{Conn: conn, listener: l}, err
}

type stallingConn struct {
	net.Conn
	listener *stallingListener
	read     int
}

func (c *stallingConn) Read(b []byte) (int, error) {
	if c.read > 2e6 && c.listener.hasStalled.CompareAndSwap(false, true) {
		<-c.listener.ended
	}
	n, err := c.Conn.Read(b)
	c.read += n
	return n, err
}

// TestBehindGateway reaches the API as with Rancher: below a path, and with a token that is replaced during the run. The gateway also
// rejects the first commands in the relay, and goes silent during the agent's upload.
func TestBehindGateway(t *testing.T) {
	needOwnCluster(t)
	u, dir := newTeam(t), os.Getenv("SHEAF_TEST_CLUSTER")
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: "10.99.0.1"})
	forward.Transport = &http.Transport{TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true}}
	tokenFile := filepath.Join(u.dir, "token")
	harness.WriteFile(t, tokenFile, "first")
	var commands atomic.Int64
	gateway := httptest.NewUnstartedServer(http.StripPrefix("/clusters/c-1", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch token, _ := os.ReadFile(tokenFile); {
		case r.Header.Get("Authorization") != "Bearer "+strings.TrimSpace(string(token)):
			http.Error(w, "the token has expired", http.StatusUnauthorized)
		case strings.HasSuffix(r.URL.Path, "/exec") && commands.Add(1) <= 12:
			http.Error(w, `{"kind": "Status", "message": "a webhook does not respond"}`, http.StatusInternalServerError)
		default:
			r.Header.Del("Authorization")
			forward.ServeHTTP(w, r)
		}
	})))
	listener := &stallingListener{Listener: gateway.Listener, ended: t.Context().Done()}
	gateway.Listener = listener
	gateway.StartTLS()
	t.Cleanup(gateway.Close)
	u.run(`team() { kubectl --kubeconfig ~/config config "$@"; }
		team set-cluster gateway --insecure-skip-tls-verify --server `+gateway.URL+`/clusters/c-1
		team set-credentials me --token first; team set-context me --cluster gateway --user me --namespace $NAMESPACE; team use-context me
		agent run -on kubernetes -kubectl "--kubeconfig $HOME/config" -pod ../small.yaml -image busybox:1.37 -- \
			sh -c 'touch /tmp/up; sleep 10; echo finished' & command=$!
		until k exec $(workers) -c task -- test -e /tmp/up 2> /dev/null; do kill -0 $command; sleep 1; done
		echo second > ../token; team set-credentials me --token second; k delete $(workers) --now; wait $command`, "finished")
	if !listener.hasStalled.Load() {
		t.Error("got no upload through the gateway, want one")
	}
}
