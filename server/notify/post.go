package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/sheaf-run/agent/sheaf"
)

// postTimeout limits a request, from the DNS lookup to the response. Standard Webhooks recommends 15 to 30 seconds.
const postTimeout = 30 * time.Second

// Poster posts notifications to the receivers that its configuration allows.
type Poster struct {
	hosts   Hosts
	resolve func(ctx context.Context, network, host string) ([]netip.Addr, error)
	proxy   func(*url.URL) (*url.URL, error)
	client  http.Client
}

// errInternal is the error for a name that resolves to an internal address.
var errInternal = errors.New("its name leads to an address inside the servers' own machines or their cloud")

// proxyError is a proxy's rejection of a tunnel.
type proxyError struct{ status int }

func (e proxyError) Error() string {
	return fmt.Sprintf("the proxy in HTTPS_PROXY responded with status %d", e.status)
}

// NewPoster returns a poster.
func NewPoster(hosts Hosts) *Poster {
	p := &Poster{hosts: hosts, resolve: net.DefaultResolver.LookupNetIP, proxy: httpproxy.FromEnvironment().ProxyFunc()}
	p.client = http.Client{
		Timeout: postTimeout,
		Transport: &http.Transport{
			DialContext: p.dial, ForceAttemptHTTP2: true, TLSHandshakeTimeout: postTimeout, IdleConnTimeout: time.Minute,
			MaxIdleConnsPerHost:    1,
			MaxResponseHeaderBytes: 64 << 10,
			Proxy:                  func(r *http.Request) (*url.URL, error) { return p.findProxy(r.URL) },
			OnProxyConnectResponse: func(_ context.Context, _ *url.URL, _ *http.Request, resp *http.Response) error {
				if resp.StatusCode != http.StatusOK {
					return proxyError{resp.StatusCode}
				}
				return nil
			},
		},
		// A redirect would send the notification to a host that is not allowed.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return p
}

// Close closes idle connections.
func (p *Poster) Close() { p.client.CloseIdleConnections() }

// Check returns an error if notifications to a URL are not allowed. The error does not show the URL.
func (p *Poster) Check(receiver sheaf.Secret) error {
	_, err := p.hosts.Check(string(receiver.Reveal()))
	return err
}

// findProxy returns the proxy for a receiver, or nil. A proxy resolves names itself, so only those that the operator has listed exactly
// may use it: a wildcard allows names that others control. Plain HTTP would show the secret URL to the proxy.
func (p *Poster) findProxy(target *url.URL) (*url.URL, error) {
	if entry, _ := p.hosts.match(target); entry.wildcard || entry.local() || target.Scheme != "https" {
		return nil, nil
	}
	return p.proxy(target)
}

// dial resolves a name once, and connects to one of its addresses that is allowed.
func (p *Poster) dial(ctx context.Context, network, address string) (net.Conn, error) {
	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	var addrs []netip.Addr
	if a, err := netip.ParseAddr(name); err == nil {
		addrs = []netip.Addr{a}
	} else if addrs, err = p.resolve(ctx, "ip", name); err != nil {
		return nil, err
	}
	mayBeInternal, _ := ctx.Value(allowInternalKey{}).(bool)
	var lastErr error
	for _, a := range addrs {
		if isInternal(a) && !mayBeInternal {
			lastErr = errInternal
			continue
		}
		target, err := dialAddress(a, port)
		if err != nil {
			return nil, err
		}
		conn, err := (&net.Dialer{}).DialContext(ctx, network, target)
		if err == nil {
			return conn, nil
		}
		lastErr = err
	}
	if lastErr == nil {
		lastErr = &net.DNSError{Err: "no address", Name: name, IsNotFound: true}
	}
	return nil, lastErr
}

// allowInternalKey is the context key for whether the operator has named the address: itself, as localhost, or as the proxy.
type allowInternalKey struct{}

// Post delivers a notification. key signs it; without a key it has no signature. The error never contains the URL.
func (p *Poster) Post(ctx context.Context, receiver, key sheaf.Secret, m sheaf.Notification, now time.Time) error {
	target, err := p.hosts.Check(string(receiver.Reveal()))
	if err != nil {
		return err
	}
	body, err := encode(m)
	if err != nil {
		return err
	}
	entry, _ := p.hosts.match(target)
	mayBeInternal := entry.local()
	if proxy, _ := p.findProxy(target); proxy != nil { // the request reports an error
		if addrs, _ := p.resolve(ctx, "ip", target.Hostname()); slices.ContainsFunc(addrs, isInternal) { // only the proxy may know it
			return errInternal
		}
		mayBeInternal = true
	}
	req, err := http.NewRequestWithContext(context.WithValue(ctx, allowInternalKey{}, mayBeInternal), http.MethodPost, target.String(),
		bytes.NewReader(body))
	if err != nil {
		return errors.New("its URL cannot be used")
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "sheaf")
	req.Header.Set(headerID, m.ID)
	req.Header.Set(headerTime, strconv.FormatInt(now.Unix(), 10))
	if k := bytes.TrimRight(key.Reveal(), "\r\n"); len(k) > 0 {
		req.Header.Set(headerSignature, Sign(k, m.ID, now.Unix(), body))
	}
	resp, err := p.client.Do(req)
	if err != nil {
		return redactError(err)
	}
	defer resp.Body.Close()
	return responseError(resp, target, now)
}

// redactError describes an error without the URL, the names and the addresses in it: they are secret, and addresses would make each message
// different.
func redactError(err error) error {
	var urlErr *url.Error
	if errors.As(err, &urlErr) && urlErr.Timeout() {
		return fmt.Errorf("it did not answer within %v", postTimeout)
	}
	var (
		name      *net.DNSError
		untrusted *tls.CertificateVerificationError
		unknownCA x509.UnknownAuthorityError
		rejection proxyError
		operation *net.OpError
	)
	switch {
	case errors.As(err, &rejection):
		return rejection
	case errors.As(err, &operation) && operation.Op == "proxyconnect" && !errors.Is(err, context.Canceled):
		return errors.New("the proxy in HTTPS_PROXY cannot be reached")
	case errors.Is(err, errInternal):
		return errInternal
	case errors.As(err, &name):
		return errors.New("its name was not found")
	case errors.As(err, &unknownCA):
		return errors.New("its certificate is of an authority that the server does not trust")
	case errors.As(err, &untrusted):
		return errors.New("its certificate is not valid")
	case errors.Is(err, http.ErrSchemeMismatch):
		return errors.New("it does not speak TLS")
	case errors.Is(err, syscall.ECONNREFUSED):
		return errors.New("it refused the connection")
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return errors.New("it cannot be reached")
	case errors.Is(err, context.Canceled):
		return context.Canceled
	}
	return errors.New("the connection failed")
}
