package ipfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/data/source/unixfs"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// rounds is how many times all gateways are tried for a block, with growing pauses, before reading fails.
	rounds     = 5
	firstPause = 200 * time.Millisecond
	// blockTimeout limits the request for one block to one gateway, which may have to search for it.
	blockTimeout = 60 * time.Second
	// connections is the most connections to one host.
	connections = 32
	// maxRedirects allows one redirect to the subdomain and one from http to https.
	maxRedirects = 2
)

// gateways fetches blocks from the configured gateways.
type gateways struct {
	client *http.Client
	hosts  *httpio.Throttle
	urls   []*url.URL
	good   atomic.Uint32 // the gateway that answered last
}

func newClient() *http.Client {
	dialer := &net.Dialer{Timeout: 10 * time.Second}
	return &http.Client{
		Timeout:       blockTimeout,
		CheckRedirect: toSubdomain,
		Transport: &http.Transport{
			Proxy: nil, TLSHandshakeTimeout: 10 * time.Second, ForceAttemptHTTP2: true, DisableCompression: true,
			DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				if host, port, err := net.SplitHostPort(addr); err == nil && strings.HasSuffix(host, ".localhost") {
					addr = net.JoinHostPort("localhost", port) // not every resolver knows the subdomains of localhost (RFC 6761)
				}
				return dialer.DialContext(ctx, network, addr)
			},
			// A subdomain gateway has another host name for each block, so MaxIdleConns limits the idle connections.
			IdleConnTimeout: 30 * time.Second, MaxConnsPerHost: connections, MaxIdleConnsPerHost: connections,
			MaxIdleConns: 2 * connections,
		},
	}
}

// toSubdomain follows a redirect from https://HOST/ipfs/CID to https://CID.ipfs.HOST: subdomain gateways give each
// CID its own origin. Any other redirect counts as the gateway's answer, since the operator did not configure its
// target.
func toSubdomain(next *http.Request, via []*http.Request) error {
	from, to := via[0].URL, next.URL
	label, ok := strings.CutSuffix(strings.ToLower(to.Hostname()), ".ipfs."+strings.ToLower(from.Hostname()))
	samePort := to.Port() == from.Port() && to.Scheme == from.Scheme
	upgraded := from.Scheme == "http" && to.Scheme == "https" && to.Port() == "" && from.Port() == ""
	if !ok || label == "" || strings.Contains(label, ".") || !samePort && !upgraded || len(via) > maxRedirects {
		return http.ErrUseLastResponse
	}
	return nil
}

// Get tries the gateways in permit, starting with the one that answered last.
func (g *gateways) Get(ctx context.Context, c cid.Cid) ([]byte, error) {
	for round, pause := 1, firstPause; ; round, pause = round+1, 2*pause {
		var errs []error
		missing := 0
		ask := func(at int) ([]byte, bool) {
			block, err := g.ask(ctx, g.urls[at], c)
			if err == nil {
				g.good.Store(uint32(at))
				return block, true
			}
			if sheaf.ClassOf(err) == sheaf.NotFound {
				missing++
			}
			errs = append(errs, fmt.Errorf("gateway %s: %w", g.urls[at].Host, err))
			return nil, false
		}
		begin := int(g.good.Load())
		var paused []int
		for i := range g.urls {
			at := (begin + i) % len(g.urls)
			if g.hosts.Until(g.urls[at].Host).After(time.Now()) {
				paused = append(paused, at)
				continue
			}
			if block, ok := ask(at); ok {
				return block, nil
			}
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
		}
		if missing+len(paused) == len(g.urls) || round == rounds { // only the paused gateways can still have it
			for _, at := range paused {
				if block, ok := ask(at); ok {
					return block, nil
				}
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
			}
		}
		if missing == len(g.urls) {
			return nil, sheaf.NotFound.Errorf("no gateway has block %s", c).WithField("source").
				WithHint("check the CID, and that a node provides it")
		}
		if round == rounds {
			return nil, sheaf.Unavailable.Errorf("get block %s", c).WithCause(errors.Join(errs...)).WithField("source").
				WithHint("check the gateways in the client's configuration")
		}
		select {
		case <-time.After(pause/2 + rand.N(pause)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// ask requests a block from one gateway and verifies it. If the gateway asks for a pause, ask waits for it.
func (g *gateways) ask(ctx context.Context, u *url.URL, c cid.Cid) ([]byte, error) {
	ask := *u
	ask.Path += "/ipfs/" + c.String()
	ask.RawQuery = "format=raw"
	for {
		permit, err := g.hosts.Acquire(ctx, u.Host)
		if err != nil {
			return nil, err
		}
		block, later, err := g.send(ctx, permit, &ask)
		switch {
		case later:
		case err != nil:
			return nil, err
		default:
			return block, unixfs.Verify(c, block)
		}
	}
}

// send uses the turn for one request. It reports whether the gateway wants to be asked again later.
func (g *gateways) send(ctx context.Context, permit *httpio.Permit, u *url.URL) (block []byte, later bool, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		permit.Release(nil)
		return nil, false, err
	}
	req.Header.Set("Accept", "application/vnd.ipld.raw")
	req.Header.Set("User-Agent", "sheaf")
	resp, err := g.client.Do(req)
	if err != nil {
		permit.Release(nil)
		return nil, false, err
	}
	defer func() { _ = resp.Body.Close() }()
	if permit.Release(resp) {
		return nil, true, nil
	}
	switch s := resp.StatusCode; {
	case s == http.StatusNotFound || s == http.StatusGone:
		return nil, false, sheaf.NotFound.New("it has no such block")
	case s >= 300 && s < 400:
		return nil, false, fmt.Errorf("it answers %q and leads to another host", resp.Status)
	case s != http.StatusOK:
		return nil, false, fmt.Errorf("it answers %q", resp.Status)
	}
	block, err = io.ReadAll(io.LimitReader(resp.Body, unixfs.MaxBlock+1))
	if err != nil {
		return nil, false, err
	}
	if len(block) > unixfs.MaxBlock {
		return nil, false, fmt.Errorf("its block has more than %d bytes", unixfs.MaxBlock)
	}
	return block, false, nil
}
