package ipfs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/sheaf-run/agent/data/source/https"
)

const (
	// maxHostConns is the maximum number of connections to one host.
	maxHostConns = 32
	// maxRedirects allows one from http to https, one to a subdomain, and one to another host.
	maxRedirects = 3
)

// router sends the requests for blocks, and follows the redirects that are allowed. Each block is verified, so its host need not be
// trusted. But a gateway must not be able to direct requests into the network of this machine.
type router struct {
	isUsers   bool // the node serves only its own user
	findProxy func(*url.URL) (*url.URL, error)

	direct, proxied     *http.Transport
	toPublic, toPrivate *http.Transport // for hosts that only a redirect names
}

func newRouter(isUsers bool) *router {
	r := &router{isUsers: isUsers, findProxy: proxyFromEnvironment(), direct: newTransport(nil), proxied: newTransport(nil),
		toPublic:  newTransport(func(a netip.Addr) error { return https.CheckAddress(a, false) }),
		toPrivate: newTransport(func(a netip.Addr) error { return https.CheckAddress(a, true) })}
	r.proxied.Proxy = func(req *http.Request) (*url.URL, error) { return r.findProxy(req.URL) }
	return r
}

// proxyFromEnvironment also exempts the subdomains of localhost, to which a gateway on this machine redirects.
func proxyFromEnvironment() func(*url.URL) (*url.URL, error) {
	config := httpproxy.FromEnvironment()
	config.NoProxy += ",.localhost"
	return config.ProxyFunc()
}

// newTransport returns a transport that checks each address before it connects, unless check is nil.
func newTransport(check func(netip.Addr) error) *http.Transport {
	dialer := &net.Dialer{Timeout: 10 * time.Second}
	if check != nil {
		dialer.Control = func(_, address string, _ syscall.RawConn) error {
			parsed, err := netip.ParseAddrPort(address)
			if err != nil {
				return err
			}
			return check(parsed.Addr().Unmap())
		}
	}
	return &http.Transport{
		TLSHandshakeTimeout: 10 * time.Second, ForceAttemptHTTP2: true, DisableCompression: true,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if host, port, err := net.SplitHostPort(addr); err == nil && strings.HasSuffix(host, ".localhost") {
				addr = net.JoinHostPort("localhost", port) // not every resolver knows the subdomains of localhost (RFC 6761)
			}
			return dialer.DialContext(ctx, network, addr)
		},
		// A subdomain gateway has another host name for each block, so MaxIdleConns limits the idle connections.
		IdleConnTimeout: 30 * time.Second, MaxConnsPerHost: maxHostConns, MaxIdleConnsPerHost: maxHostConns, MaxIdleConns: 2 * maxHostConns,
	}
}

// get requests a block from one of the gateways.
func (r *router) get(ctx context.Context, first *url.URL, gateways []*url.URL) (*http.Response, error) {
	u, transport := first, r.transportToGateway(ctx, first)
	for redirects := 0; ; redirects++ {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
		if err != nil {
			return nil, err
		}
		req.Header.Set("Accept", "application/vnd.ipld.raw")
		req.Header.Set("User-Agent", "sheaf")
		resp, err := transport.RoundTrip(req)
		if err != nil && redirects > 0 {
			return nil, fmt.Errorf("it redirects to %s: %w", u.Host, err)
		} else if err != nil {
			return nil, err
		}
		next, err := resp.Location()
		if resp.StatusCode/100 != 3 || err != nil {
			return resp, nil //nolint:nilerr // it is no redirect
		}
		_ = resp.Body.Close() // only read
		if redirects == maxRedirects {
			return nil, fmt.Errorf("it redirects more than %d times", maxRedirects)
		}
		next.User = nil
		if transport, err = r.transportForRedirect(ctx, u, next, first, gateways); err != nil {
			return nil, fmt.Errorf("it redirects to %s://%s, %w", next.Scheme, next.Host, err)
		}
		u = next
	}
}

// transportToGateway uses the proxy of the environment. A client of a cluster does so only for public gateways, because its configuration
// may name one that the proxy cannot reach.
func (r *router) transportToGateway(ctx context.Context, u *url.URL) *http.Transport {
	if proxy, err := r.findProxy(u); (proxy != nil || err != nil) && (r.isUsers || checkHost(ctx, u, false) == nil) {
		return r.proxied
	}
	return r.direct
}

func (r *router) transportForRedirect(ctx context.Context, from, to, first *url.URL, gateways []*url.URL) (*http.Transport, error) {
	isListed := slices.ContainsFunc(gateways, func(g *url.URL) bool { return g.Scheme == to.Scheme && g.Host == to.Host })
	switch {
	case to.Scheme != "https" && (to.Scheme != "http" || from.Scheme != "http"):
		return nil, errors.New("which is not https")
	case isSubdomain(first, to), isListed:
		return r.transportToGateway(ctx, to), nil
	case !r.isUsers:
		return nil, errors.New("which is not among the gateways in the client's configuration")
	}
	mayBePrivate := isPrivate(ctx, from) && isPrivate(ctx, first)
	if proxy, _ := r.findProxy(to); proxy != nil { // the dialer would see only the proxy
		return r.proxied, checkHost(ctx, to, mayBePrivate)
	} else if mayBePrivate {
		return r.toPrivate, nil
	}
	return r.toPublic, nil
}

// isSubdomain reports whether a redirect leads from https://HOST/ipfs/CID to https://CID.ipfs.HOST: subdomain gateways give each CID its
// own origin.
func isSubdomain(from, to *url.URL) bool {
	label, ok := strings.CutSuffix(strings.ToLower(to.Hostname()), ".ipfs."+strings.ToLower(from.Hostname()))
	samePort := to.Port() == from.Port() && to.Scheme == from.Scheme
	upgraded := from.Scheme == "http" && to.Scheme == "https" && to.Port() == "" && from.Port() == ""
	return ok && label != "" && !strings.Contains(label, ".") && (samePort || upgraded)
}

// isPrivate reports whether a host has only private addresses. A public gateway could add one to its name.
func isPrivate(ctx context.Context, u *url.URL) bool {
	addresses := lookUp(ctx, u)
	isPublic := func(a netip.Addr) bool { return https.CheckAddress(a.Unmap(), false) == nil }
	return len(addresses) > 0 && !slices.ContainsFunc(addresses, isPublic)
}

// checkHost checks the addresses of a host. A name that only a proxy can resolve is left to that.
func checkHost(ctx context.Context, u *url.URL, allowPrivate bool) error {
	for _, a := range lookUp(ctx, u) {
		if err := https.CheckAddress(a.Unmap(), allowPrivate); err != nil {
			return err
		}
	}
	return nil
}

func lookUp(ctx context.Context, u *url.URL) []netip.Addr {
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", u.Hostname()) // then it has none
	return addresses
}
