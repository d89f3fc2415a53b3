package federation

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// callerHeader is the federation name of the region that sends a request.
	callerHeader = "X-Sheaf-Region"
	// regionPaths is the beginning of the paths that lead to other regions, followed by a region's name.
	regionPaths = "/v1/region/"

	// retryHint marks a request that was not sent.
	retryHint = sheaf.HintTryAgain

	headerTimeout  = 10 * time.Second
	idleTimeout    = 2 * time.Minute
	maxHeaderBytes = 32 << 10
	// idleConnections is how many idle connections to each server are kept.
	idleConnections = 64
	// shutdownGrace is how long replies in progress may take once the federation stops.
	shutdownGrace = 500 * time.Millisecond
)

func (f *Federation) newTransport() *http.Transport {
	t := &http.Transport{MaxIdleConnsPerHost: idleConnections, IdleConnTimeout: idleTimeout / 2, DisableCompression: true}
	f.dialWith(t, func(ctx context.Context, address string) (net.Conn, error) {
		return f.dial(ctx, address, protocolHTTP, func(h pki.Holder) error { return f.verifyPeer(address, h) })
	})
	return t
}

// verifyPeer checks that a certificate belongs to the region of the server at address.
func (f *Federation) verifyPeer(address string, h pki.Holder) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.regions {
		for _, s := range r.servers {
			if s.address == address && r.ownsCertificate(h) {
				return nil
			}
		}
	}
	return fmt.Errorf("the certificate at %s, %s, does not belong to the region there", address, h)
}

// To returns a transport to the HTTP API of a region. It sends each request to the region's leader or, if that does not
// respond, to another server. Of a request's URL, it uses only the path and the query. The region checks the token of the
// request.
func (f *Federation) To(region string) (http.RoundTripper, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, _, err := f.pickServer(region); err != nil {
		return nil, err
	}
	return &regionTransport{f: f, region: region}, nil
}

// regionTransport is a transport to a region.
type regionTransport struct {
	f      *Federation
	region string
}

// errUnresponsive is the reason for cancelling a request to a server that stopped responding to hellos.
var errUnresponsive = errors.New("the server stopped responding")

// RoundTrip implements http.RoundTripper.
func (t *regionTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.send(r)
	if err != nil && r.Body != nil {
		r.Body.Close()
	}
	return resp, err
}

// send tries the servers of the region, until one responds or may have received a request that must not be repeated.
func (t *regionTransport) send(r *http.Request) (*http.Response, error) {
	var tried []*server
	var last error
	for {
		t.f.mu.Lock()
		_, s, err := t.f.pickServer(t.region, tried...)
		t.f.mu.Unlock()
		if err != nil {
			return nil, errors.Join(err, last)
		}
		resp, sent, err := t.sendTo(r, s)
		if err == nil {
			return resp, nil
		}
		retryable := !sent || (r.Method == http.MethodGet || r.Method == http.MethodHead) && (r.Body == nil || r.Body == http.NoBody)
		if !retryable || r.Context().Err() != nil {
			hint := retryHint
			if sent {
				hint = "it may have been done: asking again is safe"
			}
			return nil, sheaf.Unavailable.Errorf("send the request to region %q", t.region).WithCause(err).WithField("region").
				WithHint(hint)
		}
		tried, last = append(tried, s), err
	}
}

// sendTo sends the request to one server. It cancels the request if that server stops responding to hellos before it has responded. sent
// reports whether the server may have received anything.
func (t *regionTransport) sendTo(r *http.Request, s *server) (resp *http.Response, sent bool, err error) {
	t.f.mu.Lock()
	down := s.down
	t.f.mu.Unlock()
	ctx, cancel := context.WithCancelCause(r.Context())
	var connected atomic.Bool
	out := r.Clone(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}))
	out.URL.Scheme, out.URL.Host, out.Host = t.f.scheme(), s.address, ""
	out.Header.Set(callerHeader, t.f.conf.Name)
	if r.Body != nil && r.Body != http.NoBody {
		out.Body = &requestBody{r.Body, &connected}
	}
	responded, watched := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-down:
			cancel(errUnresponsive)
		case <-responded:
		}
	}()
	resp, err = t.f.transport.RoundTrip(out)
	close(responded)
	<-watched
	if err != nil {
		if errors.Is(context.Cause(ctx), errUnresponsive) {
			err = errUnresponsive
		}
		cancel(nil)
		return nil, connected.Load(), err
	}
	resp.Body = &responseBody{ReadCloser: resp.Body, cancel: cancel}
	return resp, true, nil
}

// requestBody is a request body that stays open if its server could not be reached, for another one.
type requestBody struct {
	io.ReadCloser
	connected *atomic.Bool
}

// Close implements io.Closer.
func (u *requestBody) Close() error {
	if !u.connected.Load() {
		return nil
	}
	return u.ReadCloser.Close()
}

// responseBody is a response body that releases its request when closed.
type responseBody struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

// Close implements io.Closer.
func (b *responseBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

type (
	callerKey struct{}
	holderKey struct{}
)

// Caller returns the federation name of the region that sent a request or gRPC call over the federation port. ok is
// false for all others.
func Caller(ctx context.Context) (region string, ok bool) {
	region, ok = ctx.Value(callerKey{}).(string)
	return region, ok
}

// peerHolder returns the holder of the certificate of an HTTP request's connection; nobody without TLS.
func (f *Federation) peerHolder(ctx context.Context) (pki.Holder, error) {
	verify, ok := ctx.Value(holderKey{}).(func() (pki.Holder, error))
	if !ok {
		return pki.Holder{}, nil
	}
	return verify()
}

// verifyCaller checks that a request comes from the region that it names.
func (f *Federation) verifyCaller(name string, h pki.Holder) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.regions[name]
	if r == nil || f.conf.Trust != nil && !r.ownsCertificate(h) {
		return sheaf.Denied.Errorf("region %q does not accept requests from region %q", f.conf.Name, name).
			WithHint("see the log of its servers")
	}
	return nil
}

// ServeHTTP handles requests of other regions.
func (f *Federation) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == helloPath {
		f.handleHello(w, r)
		return
	}
	name := r.Header.Get(callerHeader)
	h, err := f.peerHolder(r.Context())
	if err == nil {
		err = f.verifyCaller(name, h)
	}
	if err != nil {
		writeError(w, http.StatusForbidden, err)
		return
	}
	if rest, ok := strings.CutPrefix(r.URL.Path, regionPaths); ok {
		if to, _, _ := strings.Cut(rest, "/"); to != f.conf.Name {
			writeError(w, http.StatusBadRequest, sheaf.Invalid.Errorf("region %q does not forward requests of region %q to region %q",
				f.conf.Name, name, to).WithField("region").WithHint("send the request to that region directly"))
			return
		}
	}
	if f.api == nil {
		writeError(w, http.StatusNotFound, sheaf.NotFound.New("this server has no API for other regions"))
		return
	}
	f.api.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, name)))
}

// writeError responds with an error in the format of the API.
func writeError(w http.ResponseWriter, code int, err error) {
	var e *sheaf.Error
	if !errors.As(err, &e) {
		e = sheaf.Denied.New(err.Error())
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(struct { // the caller may be gone
		Title  string `json:"title"`
		Status int    `json:"status"`
		*sheaf.Error
	}{http.StatusText(code), code, e})
}

// serveHTTP serves the API for other regions until ctx is done.
func (f *Federation) serveHTTP(ctx context.Context) error {
	s := &http.Server{
		Handler: f, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog: slog.NewLogLogger(f.log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			secured, ok := c.(*tls.Conn)
			if !ok {
				return ctx
			}
			return context.WithValue(ctx, holderKey{}, sync.OnceValues(func() (pki.Holder, error) {
				return f.verifyServer(secured.ConnectionState(), callerKeyUsage)
			}))
		},
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		<-ctx.Done()
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
		defer cancel()
		if s.Shutdown(grace) != nil {
			_ = s.Close()
		}
	}()
	err := s.Serve(f.listener(protocolHTTP))
	if ctx.Err() == nil {
		return fmt.Errorf("serve HTTP to other regions: %w", err)
	}
	<-stopped
	return ctx.Err()
}
