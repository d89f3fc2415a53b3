package api

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// A client with several addresses uses one of them until that does not respond, and then the next. It retries a request at another address
// if it was never sent, or if it is idempotent: see canRetry.

const (
	dialTimeout = 5 * time.Second
	// failoverDialTimeout replaces dialTimeout if there are other addresses to try.
	failoverDialTimeout = 2 * time.Second
)

// parseAddresses reads addresses separated by commas.
func (c Config) parseAddresses() ([]*url.URL, error) {
	addresses := c.Address
	if strings.TrimSpace(addresses) == "" {
		addresses = strings.TrimPrefix(DefaultAddress, "http://")
	}
	var list []*url.URL
	for part := range strings.SplitSeq(addresses, ",") {
		address := strings.TrimSpace(part)
		if address == "" && len(addresses) > len(part) {
			continue // a comma at the end
		}
		if !strings.Contains(address, "://") {
			address = c.scheme() + address
		}
		u, err := url.Parse(address)
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return nil, sheaf.Invalid.Errorf("invalid agent address %q", part).WithField("SHEAF_ADDR").
				WithHint("write it like http://127.0.0.1:7610; separate several with commas")
		}
		list = append(list, u)
	}
	if len(list) == 0 {
		return nil, sheaf.Invalid.Errorf("no agent address in %q", addresses).WithField("SHEAF_ADDR").
			WithHint("write it like http://127.0.0.1:7610")
	}
	return list, nil
}

// currentURL returns the URL of the agent that the client uses at present.
func (c *Client) currentURL() *url.URL { return (*c.agents)[c.current.Load()] }

// payload is a request's body.
type payload struct {
	parts    [][]byte  // concatenated
	stream   io.Reader // cannot be sent again after it was read
	consumed bool      // the stream was read
}

// newPayload encodes a body as JSON, unless it is an io.Reader.
func newPayload(body any) (*payload, error) {
	if raw, ok := body.(io.Reader); ok {
		return &payload{stream: raw}, nil
	}
	if body == nil {
		return &payload{}, nil
	}
	parts, err := encodeBody(body)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	return &payload{parts: parts}, nil
}

// Read implements io.Reader for a body that can be sent only once. The client does not close it: another agent may
// still get it.
func (p *payload) Read(b []byte) (int, error) {
	p.consumed = true
	return p.stream.Read(b)
}

// open returns the body for an attempt. If it is the last one, the transport may close the body.
func (p *payload) open(last bool) io.Reader {
	switch {
	case p.stream != nil && last:
		return p.stream
	case p.stream != nil:
		return p
	case len(p.parts) == 1:
		return bytes.NewReader(p.parts[0])
	case p.parts != nil:
		readers := make([]io.Reader, len(p.parts))
		for i, part := range p.parts {
			readers[i] = bytes.NewReader(part)
		}
		return io.MultiReader(readers...)
	}
	return nil
}

// canRetry reports whether a failed request may be sent to another agent: if no agent received it, or if it is idempotent.
func canRetry(method string, p *payload, err error) bool {
	var apiErr *sheaf.Error
	if errors.As(err, &apiErr) && apiErr.Class != sheaf.Unavailable || p.consumed {
		return false
	}
	return neverSent(err) || p.stream == nil && (method == http.MethodGet || method == http.MethodPut)
}

// neverSent reports whether a request failed before the agent could get it.
func neverSent(err error) bool {
	var op *net.OpError
	var unknownCA x509.UnknownAuthorityError
	var hostname x509.HostnameError
	var invalid x509.CertificateInvalidError
	return errors.As(err, &op) && op.Op == "dial" || errors.As(err, &unknownCA) || errors.As(err, &hostname) || errors.As(err, &invalid)
}

// doWithFailover sends a request to the agent, or to the next one that responds.
func (c *Client) doWithFailover(ctx context.Context, method, path string, q url.Values, body any,
	header http.Header) (*http.Response, error) {
	content, err := newPayload(body)
	if err != nil {
		return nil, err
	}
	var errs []error
	first := c.current.Load()
	for i := range int32(len(*c.agents)) {
		current := (first + i) % int32(len(*c.agents))
		last := i == int32(len(*c.agents))-1
		resp, err := c.roundTrip(ctx, (*c.agents)[current], method, path, q, content.open(last), header)
		if len(*c.agents) == 1 && isSilence(err) && canRetry(method, content, err) { // a new connection may work
			resp, err = c.roundTrip(ctx, (*c.agents)[current], method, path, q, content.open(last), header)
		}
		if err == nil {
			c.current.CompareAndSwap(first, current)
			return resp, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		retry := canRetry(method, content, err)
		var apiErr *sheaf.Error
		if !errors.As(err, &apiErr) {
			err = c.connectionError((*c.agents)[current].Host, err)
		}
		if !retry {
			return nil, err
		}
		errs = append(errs, err)
	}
	return nil, joinAgentErrors(errs)
}

// joinAgentErrors combines the failures of all agents.
func joinAgentErrors(errs []error) error {
	if len(errs) == 1 {
		return errs[0]
	}
	e := &sheaf.Error{Class: sheaf.Unavailable, Msg: fmt.Sprintf("none of %d agents can answer:", len(errs)), Unsent: true}
	for _, err := range errs {
		var apiErr *sheaf.Error
		if errors.As(err, &apiErr) && e.Hint == "" {
			e.Hint = apiErr.Hint
		}
		e.Unsent = e.Unsent && apiErr != nil && apiErr.Unsent
		e.Msg += "\n  " + err.Error()
	}
	return e
}
