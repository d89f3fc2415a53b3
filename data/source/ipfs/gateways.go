package ipfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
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
	// slowBlock is how long a block may take until the user learns which gateway the run waits for.
	slowBlock = 5 * time.Second
)

// gatewayClient fetches blocks from the configured gateways.
type gatewayClient struct {
	gatewayList
	router   *router
	throttle *httpio.Throttle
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
	ctx, cancel := context.WithTimeout(ctx, blockTimeout)
	defer cancel()
	go g.reportIfSlow(ctx, u.Host)
	resp, err := g.router.get(ctx, u, g.urls)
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

// reportIfSlow shows that a request takes long, until its context is done.
func (g *gatewayClient) reportIfSlow(ctx context.Context, host string) {
	if wait.Sleep(ctx, slowBlock) != nil {
		return
	}
	deadline, _ := ctx.Deadline()
	defer g.throttle.ReportSlow(httpio.Pause{Host: host, Until: deadline, Reason: sheaf.SlowHost})()
	<-ctx.Done()
}
