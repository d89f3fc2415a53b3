package https

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxRedirects is the most redirects for one request: enough for a mirror and its storage.
	maxRedirects = 5
	// maxTries is how many times a request is sent if it fails temporarily.
	maxTries = 6
	// firstPause is the pause after the first try; it doubles up to maxPause.
	firstPause = 100 * time.Millisecond
	maxPause   = 5 * time.Second
	// headTimeout limits the wait for a response, and stallTimeout the wait for more of its body.
	headTimeout  = 30 * time.Second
	stallTimeout = 60 * time.Second
	// maxHeader is the largest response header in bytes.
	maxHeader = 64 << 10
	// hostConnections is the most connections from this node to one host.
	hostConnections = 32
)

// web sends requests to the configured hosts.
type web struct {
	hosts    []*host
	resolve  resolve
	throttle *httpio.Throttle
}

// host is a configuration block with its connections.
type host struct {
	Host
	transport *http.Transport
}

func newWeb(o Options) (*web, error) {
	if o.connect == nil {
		o.connect = (&net.Dialer{Timeout: dialTimeout, KeepAlive: keepAlive}).DialContext
	}
	w := &web{resolve: net.DefaultResolver.LookupNetIP, throttle: cmp.Or(o.Throttle, &httpio.Throttle{})}
	for _, h := range o.Hosts {
		if _, err := path.Match(h.Pattern, "x"); err != nil || h.Pattern == "" {
			return nil, sheaf.Invalid.New("the pattern of hosts is malformed").WithField(fmt.Sprintf("client.https %q", h.Pattern)).
				WithHint(`write a name, "*.example.org", or "*" for any`)
		}
		conf := &tls.Config{MinVersion: tls.VersionTLS12}
		if h.CAs != nil {
			conf.RootCAs = x509.NewCertPool()
			if !conf.RootCAs.AppendCertsFromPEM(h.CAs) {
				return nil, sheaf.Invalid.New("it has no certificate").WithField(fmt.Sprintf("client.https %q.ca_file", h.Pattern)).
					WithHint("use a PEM file")
			}
		}
		d := dialer{private: h.Private, connect: o.connect, resolve: func(ctx context.Context, network, host string) ([]netip.Addr, error) {
			return w.resolve(ctx, network, host)
		}}
		w.hosts = append(w.hosts, &host{h, &http.Transport{
			DialContext: d.dial, TLSClientConfig: conf, TLSHandshakeTimeout: dialTimeout, ForceAttemptHTTP2: true, DisableCompression: true,
			ResponseHeaderTimeout: headTimeout, IdleConnTimeout: 30 * time.Second, MaxConnsPerHost: hostConnections,
			MaxIdleConnsPerHost:    hostConnections,
			MaxResponseHeaderBytes: maxHeader,
		}})
	}
	return w, nil
}

// hostOf returns the configuration block for a URL, or an error that says why there is none.
func (w *web) hostOf(u *url.URL) (*host, error) {
	if u.Scheme != "https" {
		return nil, sheaf.Denied.New(plain(u) + " is not https").WithField("source").WithHint("use an https URL of the same file")
	}
	name := strings.ToLower(strings.TrimSuffix(u.Hostname(), "."))
	if err := checkHost(name); err != nil {
		return nil, err
	}
	for _, h := range w.hosts {
		if ok, err := path.Match(strings.ToLower(h.Pattern), name); ok && err == nil {
			return h, nil
		}
	}
	return nil, sheaf.Denied.Errorf("the configuration of this client does not let jobs read from host %q", name).WithField("source").
		WithHintf("add https %q { } to its client block", name)
}

// again reports whether a request with this status should be retried.
func again(status int) bool {
	return status == http.StatusTooManyRequests || status == http.StatusRequestTimeout ||
		status >= 500 && status != http.StatusNotImplemented
}

// get retries a request until it gets a final response: 200, 206, 412 or 416. The caller closes the body.
func (w *web) get(ctx context.Context, u *url.URL, header http.Header) (*http.Response, error) {
	for try, pause := 1, firstPause; ; try, pause = try+1, min(2*pause, maxPause) {
		resp, err := w.once(ctx, u, header)
		switch {
		case err == nil && !again(resp.StatusCode):
			switch resp.StatusCode {
			case http.StatusOK, http.StatusPartialContent, http.StatusPreconditionFailed, http.StatusRequestedRangeNotSatisfiable:
				return resp, nil
			}
			_ = resp.Body.Close()
			return nil, statusError(resp.Request.URL, resp)
		case err == nil:
			_ = resp.Body.Close()
			err = statusError(resp.Request.URL, resp)
		}
		if try == maxTries || ctx.Err() != nil || !passing(err) {
			return nil, classed(u, err)
		}
		// Add jitter, so that requests refused together do not return together.
		select {
		case <-time.After(pause/2 + rand.N(pause)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// passing reports whether an error is temporary.
func passing(err error) bool {
	var own *sheaf.Error
	if errors.As(err, &own) {
		return own.Class == sheaf.Unavailable
	}
	var cert *tls.CertificateVerificationError
	return !errors.As(err, &cert)
}

// classed adds the class and the URL to an error.
func classed(u *url.URL, err error) error {
	var own *sheaf.Error
	if errors.As(err, &own) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("read %s: %w", plain(u), err)
	}
	var named *url.Error // its text contains the query, which may be secret
	if errors.As(err, &named) {
		err = named.Err
	}
	return sheaf.Unavailable.New("read " + plain(u)).WithCause(err).WithField("source").
		WithHint("check the host's name, and that it can be reached from the client")
}

// once sends a request and follows redirects. If a host asks for a pause, once waits and sends the request again.
func (w *web) once(ctx context.Context, u *url.URL, header http.Header) (*http.Response, error) {
	for hop := 0; ; {
		h, err := w.hostOf(u)
		if err != nil {
			return nil, err
		}
		resp, later, err := w.send(ctx, h, u, header)
		if err != nil {
			return nil, err
		}
		if later {
			_ = resp.Body.Close()
			continue
		}
		if resp.StatusCode < 300 || resp.StatusCode > 399 || resp.StatusCode == http.StatusNotModified {
			return resp, nil
		}
		_ = resp.Body.Close()
		next, err := resp.Location()
		switch {
		case err != nil:
			return nil, statusError(u, resp)
		case hop == maxRedirects:
			return nil, sheaf.Invalid.New(plain(u)+" redirects too often").WithField("source").WithLimitf("%d redirects", maxRedirects).
				WithHint("use the URL where the redirects end")
		}
		next.User = nil
		u = next
		hop++
	}
}

// send sends one request when its host allows it. later reports whether the host asked for the request to be
// repeated.
func (w *web) send(ctx context.Context, h *host, u *url.URL, header http.Header) (resp *http.Response, later bool, err error) {
	permit, err := w.throttle.Acquire(ctx, u.Host)
	if err != nil {
		return nil, false, err
	}
	defer func() { later = permit.Release(resp) }()
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		cancel(nil)
		return nil, false, err
	}
	req.Header.Set("User-Agent", "sheaf")
	for name, values := range header {
		req.Header[name] = values
	}
	for name, value := range h.Headers {
		req.Header.Set(name, value)
	}
	req.Header.Set("Accept-Encoding", "identity")
	resp, err = h.transport.RoundTrip(req)
	if err != nil {
		cancel(nil)
		return nil, false, err
	}
	resp.Body = &watched{ReadCloser: resp.Body, ctx: ctx, cancel: cancel}
	return resp, false, nil
}

// watched is a response body that fails if no data arrives for stallTimeout.
type watched struct {
	io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
}

var errStalled = fmt.Errorf("no data received for %v", stallTimeout)

func (b *watched) Read(p []byte) (int, error) {
	t := time.AfterFunc(stallTimeout, func() { b.cancel(errStalled) })
	defer t.Stop()
	n, err := b.ReadCloser.Read(p)
	if err != nil && errors.Is(context.Cause(b.ctx), errStalled) {
		err = errStalled
	}
	return n, err
}

func (b *watched) Close() error {
	err := b.ReadCloser.Close()
	b.cancel(nil)
	return err
}
