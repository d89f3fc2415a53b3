package federation

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"time"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// helloPath is where servers introduce themselves to each other. It is outside of the API.
	helloPath = "/federation/hello"
	// maxHelloBytes limits the size of a serverInfo in JSON.
	maxHelloBytes = 16 << 10
	// helloTimeout is how long a server may take to respond. With probeInterval it bounds the time until a region that
	// became silent counts as lost, which must stay below 5 s.
	helloTimeout = 2500 * time.Millisecond
	// maxCallbacks limits the number of servers to call back.
	maxCallbacks = 256
)

// hello introduces this server to the one at address, and returns the response with the holder of its certificate. transport keeps the
// connection for the next time.
func (f *Federation) hello(ctx context.Context, transport *http.Transport,
	address string) (c serverInfo, h pki.Holder, rtt time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	f.mu.Lock()
	own, err := json.Marshal(f.localInfo())
	f.mu.Unlock()
	if err != nil {
		return c, h, 0, fmt.Errorf("encode this server's info: %w", err)
	}
	var sent, received time.Time
	r, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteRequest:         func(httptrace.WroteRequestInfo) { sent = time.Now() },
		GotFirstResponseByte: func() { received = time.Now() },
	}), http.MethodPost, f.scheme()+"://"+address+helloPath, bytes.NewReader(own))
	if err != nil {
		return c, h, 0, err
	}
	r.Header["Idempotency-Key"] = nil // lets the transport repeat it if the server closed an idle connection; not sent
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return c, h, 0, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return c, h, 0, fmt.Errorf("the server at %s responded with %s", address, resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxHelloBytes)).Decode(&c); err != nil {
		return c, h, 0, fmt.Errorf("read the response of %s: %w", address, err)
	}
	if f.conf.Trust != nil {
		h, err = f.conf.Trust.Verify(resp.TLS.PeerCertificates, x509.ExtKeyUsageServerAuth)
	}
	return c, h, received.Sub(sent), err
}

// handleHello responds to another server's hello with this server's info, and calls it back if it is new.
func (f *Federation) handleHello(w http.ResponseWriter, r *http.Request) {
	var c serverInfo
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxHelloBytes)).Decode(&c); err != nil {
		http.Error(w, "invalid server info", http.StatusBadRequest)
		return
	}
	h, err := f.peerHolder(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	f.mu.Lock()
	own := f.localInfo()
	if other, err := f.accept(c, h); err != nil {
		own.Refused = withHint(err)
		f.recordConflict(c.Name, c.Address, err)
	} else {
		if s := other.servers[c.Server]; (s == nil || s.address != c.Address) && len(f.callbacks) < maxCallbacks && dialable(c.Address) {
			f.callbacks[c.Address] = true
			wait.Notify(f.wake)
		} else if s != nil && !s.reachable {
			wait.Notify(s.recheck)
		}
		f.refresh()
	}
	f.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(own); err != nil {
		f.log.Debug("respond to a server of another region", "error", err)
	}
}

// dialable reports whether an address has the form "IP:port".
func dialable(address string) bool {
	a, err := netip.ParseAddrPort(address)
	return err == nil && a.Port() != 0 && !a.Addr().IsUnspecified()
}

func (f *Federation) scheme() string {
	if f.conf.Trust != nil {
		return "https"
	}
	return "http"
}

// newProbeTransport returns a transport for hellos to one server.
func (f *Federation) newProbeTransport() *http.Transport {
	t := &http.Transport{MaxIdleConnsPerHost: 1, DisableCompression: true}
	f.dialWith(t, func(ctx context.Context, address string) (net.Conn, error) {
		return f.dial(ctx, address, protocolHTTP, nil)
	})
	return t
}
