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
	"time"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/data/source/unixfs"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxRounds is how many times all gateways are tried for a block, with exponential backoff, before reading fails.
	maxRounds   = 5
	baseBackoff = 200 * time.Millisecond
	// blockTimeout limits the request for one block to one gateway, which may have to search for it.
	blockTimeout = 60 * time.Second
	// maxHostConns is the maximum number of connections to one host.
	maxHostConns = 32
	// maxRedirects allows one redirect to the subdomain and one from http to https.
	maxRedirects = 2
)

// gatewayClient fetches blocks from the configured gateways.
type gatewayClient struct {
	gatewayList
	client   *http.Client
	throttle *httpio.Throttle
}

func newClient() *http.Client {
	dialer := &net.Dialer{Timeout: 10 * time.Second}
	return &http.Client{
		Timeout:       blockTimeout,
		CheckRedirect: followSubdomainRedirect,
		Transport: &http.Transport{
			Proxy: nil, TLSHandshakeTimeout: 10 * time.Second, ForceAttemptHTTP2: true, DisableCompression: true,
			DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				if host, port, err := net.SplitHostPort(addr); err == nil && strings.HasSuffix(host, ".localhost") {
					addr = net.JoinHostPort("localhost", port) // not every resolver knows the subdomains of localhost (RFC 6761)
				}
				return dialer.DialContext(ctx, network, addr)
			},
			// A subdomain gateway has another host name for each block, so MaxIdleConns limits the idle connections.
			IdleConnTimeout: 30 * time.Second, MaxConnsPerHost: maxHostConns, MaxIdleConnsPerHost: maxHostConns,
			MaxIdleConns: 2 * maxHostConns,
		},
	}
}

// followSubdomainRedirect follows a redirect from https://HOST/ipfs/CID to https://CID.ipfs.HOST: subdomain gateways give each
// CID its own origin. Any other redirect counts as the gateway's response, since the operator did not configure its
// target.
func followSubdomainRedirect(next *http.Request, via []*http.Request) error {
	from, to := via[0].URL, next.URL
	label, ok := strings.CutSuffix(strings.ToLower(to.Hostname()), ".ipfs."+strings.ToLower(from.Hostname()))
	samePort := to.Port() == from.Port() && to.Scheme == from.Scheme
	upgraded := from.Scheme == "http" && to.Scheme == "https" && to.Port() == "" && from.Port() == ""
	if !ok || label == "" || strings.Contains(label, ".") || !samePort && !upgraded || len(via) > maxRedirects {
		return http.ErrUseLastResponse
	}
	return nil
}

// Get tries the gateways in turn, starting with the one that last had a block.
func (g *gatewayClient) Get(ctx context.Context, c cid.Cid) ([]byte, error) {
	for round := 1; ; round++ {
		var errs []error
		var paused []int
		missing, start := 0, int(g.preferred.Load())
		// Gateways that are not paused come first. The paused ones follow only if no other can still have the block.
		for i := 0; i < len(g.urls)+len(paused); i++ {
			index := (start + i) % len(g.urls)
			if i == len(g.urls) && missing+len(paused) < len(g.urls) && round < maxRounds {
				break
			}
			if i >= len(g.urls) {
				index = paused[i-len(g.urls)]
			} else if g.throttle.Until(g.urls[index].Host).After(time.Now()) {
				paused = append(paused, index)
				continue
			}
			block, err := g.getFrom(ctx, g.urls[index], c)
			switch {
			case err == nil:
				g.preferred.Store(uint32(index))
				return block, nil
			case ctx.Err() != nil:
				return nil, ctx.Err()
			case sheaf.ClassOf(err) == sheaf.NotFound:
				missing++
			}
			errs = append(errs, fmt.Errorf("gateway %s: %w", g.urls[index].Host, err))
		}
		if missing == len(g.urls) {
			return nil, sheaf.NotFound.Errorf("no gateway has block %s", c).WithField("source").
				WithHint("check the CID, and that a node provides it")
		}
		if round == maxRounds {
			return nil, sheaf.Unavailable.Errorf("get block %s", c).WithCause(errors.Join(errs...)).WithField("source").WithHint(g.hint)
		}
		backoff := wait.Backoff(baseBackoff, blockTimeout, round-1)
		if err := wait.Sleep(ctx, backoff/2+rand.N(backoff)); err != nil {
			return nil, err
		}
	}
}

// getFrom requests a block from one gateway and verifies it. If the gateway is throttling, it waits and retries.
func (g *gatewayClient) getFrom(ctx context.Context, u *url.URL, c cid.Cid) ([]byte, error) {
	blockURL := *u
	blockURL.Path += "/ipfs/" + c.String()
	blockURL.RawQuery = "format=raw"
	for {
		permit, err := g.throttle.Acquire(ctx, u.Host)
		if err != nil {
			return nil, err
		}
		block, retry, err := g.send(ctx, permit, &blockURL)
		switch {
		case retry:
		case err != nil:
			return nil, err
		default:
			return block, unixfs.Verify(c, block)
		}
	}
}

// send uses the permit for one request. It reports whether to retry after the gateway's pause.
func (g *gatewayClient) send(ctx context.Context, permit *httpio.Permit, u *url.URL) (block []byte, retry bool, err error) {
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
		return nil, false, fmt.Errorf("got %q, a redirect to another host", resp.Status)
	case s != http.StatusOK:
		return nil, false, fmt.Errorf("got %q", resp.Status)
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
