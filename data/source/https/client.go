package https

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/internal/stall"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxRedirects is the maximum number of redirects for one request: enough for a mirror and its storage.
	maxRedirects = 5
	// maxAttempts is how many times a request is sent if it fails temporarily.
	maxAttempts = 6
	// baseBackoff is the delay after the first attempt; it doubles up to maxBackoff.
	baseBackoff = 100 * time.Millisecond
	maxBackoff  = 5 * time.Second
	// headerTimeout limits the wait for a response, and stallTimeout the wait for more of its body.
	headerTimeout = 30 * time.Second
	stallTimeout  = 60 * time.Second
	// maxHeaderBytes is the largest response header in bytes.
	maxHeaderBytes = 64 << 10
	// maxHostConns is the maximum number of connections from this node to one host.
	maxHostConns = 32
)

// client sends requests to the configured hosts.
type client struct {
	hosts    []*hostClient
	throttle *httpio.Throttle
}

// hostClient is a configuration block with its connections.
type hostClient struct {
	Host
	transport *http.Transport
}

func newClient(o Options) (*client, error) {
	if o.connect == nil {
		o.connect = (&net.Dialer{Timeout: dialTimeout, KeepAlive: keepAlive}).DialContext
	}
	c := &client{throttle: cmp.Or(o.Throttle, &httpio.Throttle{})}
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
		d := dialer{allowPrivate: h.Private, connect: o.connect,
			resolve: net.DefaultResolver.LookupNetIP}
		var proxy func(*http.Request) (*url.URL, error)
		if h.Proxy {
			proxy = d.proxy()
		}
		c.hosts = append(c.hosts, &hostClient{h, &http.Transport{
			Proxy:       proxy,
			DialContext: d.dial, TLSClientConfig: conf, TLSHandshakeTimeout: dialTimeout, ForceAttemptHTTP2: true, DisableCompression: true,
			ResponseHeaderTimeout: headerTimeout, IdleConnTimeout: 30 * time.Second, MaxConnsPerHost: maxHostConns,
			MaxIdleConnsPerHost:    maxHostConns,
			MaxResponseHeaderBytes: maxHeaderBytes,
		}})
	}
	return c, nil
}

// findHost returns the configuration block for a URL, or an error that explains why there is none.
func (c *client) findHost(u *url.URL) (*hostClient, error) {
	if u.Scheme != "https" {
		return nil, sheaf.Denied.New(redact(u) + " is not https").WithField("source").WithHint("use an https URL of the same file")
	}
	name := strings.ToLower(strings.TrimSuffix(u.Hostname(), "."))
	if err := checkHost(name); err != nil {
		return nil, err
	}
	for _, h := range c.hosts {
		if ok, err := path.Match(strings.ToLower(h.Pattern), name); ok && err == nil {
			return h, nil
		}
	}
	return nil, sheaf.Denied.Errorf("the configuration of this client does not let jobs read from host %q", name).WithField("source").
		WithHintf("add https %q { } to its client block", name)
}

// isRetryableStatus reports whether a request with this status should be retried.
func isRetryableStatus(status int) bool {
	return status == http.StatusTooManyRequests || status == http.StatusRequestTimeout ||
		status >= 500 && status != http.StatusNotImplemented
}

// get retries a request until it gets a final response: 200, 206, 412 or 416. The caller closes the body.
func (c *client) get(ctx context.Context, u *url.URL, header http.Header) (*http.Response, error) {
	for attempt := 1; ; attempt++ {
		resp, err := c.followRedirects(ctx, u, header)
		switch {
		case err == nil && !isRetryableStatus(resp.StatusCode):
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
		if attempt == maxAttempts || ctx.Err() != nil || !isTemporary(err) {
			return nil, wrapError(u, err)
		}
		// Add jitter, so that requests that were rejected together are not retried together.
		backoff := wait.Backoff(baseBackoff, maxBackoff, attempt-1)
		if err := wait.Sleep(ctx, backoff/2+rand.N(backoff)); err != nil {
			return nil, err
		}
	}
}

// isTemporary reports whether an error is temporary.
func isTemporary(err error) bool {
	var sheafErr *sheaf.Error
	if errors.As(err, &sheafErr) {
		return sheafErr.Class == sheaf.Unavailable
	}
	var cert *tls.CertificateVerificationError
	return !errors.As(err, &cert)
}

// wrapError adds the class and the URL to an error.
func wrapError(u *url.URL, err error) error {
	var sheafErr *sheaf.Error
	if errors.As(err, &sheafErr) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("read %s: %w", redact(u), err)
	}
	var urlErr *url.Error // its message contains the query, which may be secret
	if errors.As(err, &urlErr) {
		err = urlErr.Err
	}
	return sheaf.Unavailable.New("read " + redact(u)).WithCause(err).WithField("source").
		WithHint("check the host's name, and that it can be reached from the client")
}

// followRedirects sends a request and follows redirects. If a host is throttling, it waits and retries.
func (c *client) followRedirects(ctx context.Context, u *url.URL, header http.Header) (*http.Response, error) {
	for hop := 0; ; {
		h, err := c.findHost(u)
		if err != nil {
			return nil, err
		}
		resp, retry, err := c.send(ctx, h, u, header)
		if err != nil {
			return nil, err
		}
		if retry {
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
			return nil, sheaf.Invalid.New(redact(u)+" redirects too often").WithField("source").WithLimitf("%d redirects", maxRedirects).
				WithHint("use the URL where the redirects end")
		}
		next.User = nil
		u = next
		hop++
	}
}

// send sends one request when its host allows it. retry reports whether the host throttled it.
func (c *client) send(ctx context.Context, h *hostClient, u *url.URL, header http.Header) (resp *http.Response, retry bool, err error) {
	permit, err := c.throttle.Acquire(ctx, u.Host)
	if err != nil {
		return nil, false, err
	}
	defer func() { retry = permit.Release(resp) }()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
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
	resp, err = stall.Transport{Base: h.transport, Limit: stallTimeout}.RoundTrip(req)
	return resp, false, err
}
