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

// A client with several addresses uses one of them until that does not answer, and then the next. It repeats a request
// at another address if the first one did not get it, or if repeating it changes nothing: see repeatable.

const (
	dialTimeout = 5 * time.Second
	// quickDial replaces dialTimeout if there are other addresses to try.
	quickDial = 2 * time.Second
)

// parseAddresses reads addresses separated by commas.
func (c Config) parseAddresses() ([]*url.URL, error) {
	text := c.Address
	if strings.TrimSpace(text) == "" {
		text = strings.TrimPrefix(DefaultAddress, "http://")
	}
	var list []*url.URL
	for part := range strings.SplitSeq(text, ",") {
		address := strings.TrimSpace(part)
		if address == "" && len(text) > len(part) {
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
		return nil, sheaf.Invalid.Errorf("no agent address in %q", text).WithField("SHEAF_ADDR").
			WithHint("write it like http://127.0.0.1:7610")
	}
	return list, nil
}

// base returns the URL of the agent that the client uses at present.
func (c *Client) base() *url.URL { return c.agents[c.at.Load()] }

// payload is a request's body.
type payload struct {
	parts [][]byte  // one after the other
	once  io.Reader // cannot be sent again after it was read
	read  bool      // once was read
}

// newPayload encodes a body as JSON, unless it is an io.Reader.
func newPayload(body any) (*payload, error) {
	if raw, ok := body.(io.Reader); ok {
		return &payload{once: raw}, nil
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
	p.read = true
	return p.once.Read(b)
}

// open returns the body for an attempt. If it is the last one, the transport may close the body.
func (p *payload) open(last bool) io.Reader {
	switch {
	case p.once != nil && last:
		return p.once
	case p.once != nil:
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

// repeatable reports whether another agent may get a request after an attempt failed. A request that no agent got may
// always be repeated. Otherwise only requests may that have the same effect twice.
func repeatable(method string, p *payload, err error) bool {
	var answer *sheaf.Error
	if errors.As(err, &answer) && answer.Class != sheaf.Unavailable || p.read {
		return false
	}
	return neverSent(err) || p.once == nil && (method == http.MethodGet || method == http.MethodPut)
}

// neverSent reports whether a request failed before the agent could get it.
func neverSent(err error) bool {
	var op *net.OpError
	var authority x509.UnknownAuthorityError
	var name x509.HostnameError
	var invalid x509.CertificateInvalidError
	return errors.As(err, &op) && op.Op == "dial" || errors.As(err, &authority) || errors.As(err, &name) || errors.As(err, &invalid)
}

// request sends a request to the agent, or to the next one that answers.
func (c *Client) request(ctx context.Context, method, path string, q url.Values, body any, header http.Header) (*http.Response, error) {
	content, err := newPayload(body)
	if err != nil {
		return nil, err
	}
	var failed []error
	first := c.at.Load()
	for i := range int32(len(c.agents)) {
		at := (first + i) % int32(len(c.agents))
		last := i == int32(len(c.agents))-1
		resp, err := c.ask(ctx, c.agents[at], method, path, q, content.open(last), header)
		if err == nil {
			c.at.CompareAndSwap(first, at)
			return resp, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		again := repeatable(method, content, err)
		var answer *sheaf.Error
		if !errors.As(err, &answer) {
			err = c.explain(c.agents[at].Host, err)
		}
		if !again {
			return nil, err
		}
		failed = append(failed, err)
	}
	return nil, nobodyAnswers(failed)
}

// nobodyAnswers combines the failures of all agents.
func nobodyAnswers(failed []error) error {
	if len(failed) == 1 {
		return failed[0]
	}
	e := &sheaf.Error{Class: sheaf.Unavailable, Msg: fmt.Sprintf("none of %d agents can answer:", len(failed)), Unsent: true}
	for _, err := range failed {
		var one *sheaf.Error
		if errors.As(err, &one) && e.Hint == "" {
			e.Hint = one.Hint
		}
		e.Unsent = e.Unsent && one != nil && one.Unsent
		e.Msg += "\n  " + err.Error()
	}
	return e
}
