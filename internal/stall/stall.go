// Package stall ends transfers whose peer has fallen silent. Only time spent waiting for the peer counts, so a transfer may take
// any time while it makes progress, and the producer or consumer of a body may pause.
package stall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Error reports a silent peer. It is temporary, like a broken connection.
type Error struct {
	Host  string
	Limit time.Duration
}

// Error names the peer.
func (e *Error) Error() string { return fmt.Sprintf("%s was silent for %v", e.Host, e.Limit) }

// Transport fails with an [Error] if the body of a request or a response makes no progress for Limit. Base must limit the time to
// connect.
type Transport struct {
	Base  http.RoundTripper
	Limit time.Duration
	// LimitsHeader applies Limit to the wait for the response's header too. Otherwise Base must limit that.
	LimitsHeader bool
	// BodyLimit, if set, replaces Limit for the body of a response.
	BodyLimit func(*http.Response) time.Duration
}

// RoundTrip sends a request.
func (t Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	newWatchdog := func(limit time.Duration) *watchdog {
		return &watchdog{limit: limit, expire: func() { cancel(&Error{Host: req.URL.Host, Limit: limit}) }}
	}
	sending := newWatchdog(t.Limit)
	if t.LimitsHeader {
		sending.start()
	}
	resp, err := t.Base.RoundTrip(watchRequest(req.WithContext(ctx), sending))
	sending.close()
	if err != nil {
		cancel(nil)
		return nil, explain(ctx, err)
	}
	limit := t.Limit
	if t.BodyLimit != nil {
		limit = t.BodyLimit(resp)
	}
	resp.Body = &responseBody{body: resp.Body, ctx: ctx, cancel: cancel, watchdog: newWatchdog(limit)}
	return resp, nil
}

// CloseIdleConnections passes the call of [http.Client] on to Base.
func (t Transport) CloseIdleConnections() { (&http.Client{Transport: t.Base}).CloseIdleConnections() }

// explain replaces the error of a cancellation by a watchdog, which callers would take for their own, and not retry.
func explain(ctx context.Context, err error) error {
	if silence, ok := errors.AsType[*Error](context.Cause(ctx)); ok {
		return silence
	}
	return err
}

// watchRequest wraps the body of req, and the copies with which a transport repeats it.
func watchRequest(req *http.Request, w *watchdog) *http.Request {
	if req.Body == nil || req.Body == http.NoBody {
		return req
	}
	req.Body = requestBody{req.Body, w}
	if getBody := req.GetBody; getBody != nil {
		req.GetBody = func() (io.ReadCloser, error) {
			body, err := getBody()
			if err != nil {
				return nil, err
			}
			return requestBody{body, w}, nil
		}
	}
	return req
}

// requestBody counts the time between reads, when the transport writes to the peer.
type requestBody struct {
	io.ReadCloser
	watchdog *watchdog
}

func (b requestBody) Read(p []byte) (int, error) {
	b.watchdog.stop()
	defer b.watchdog.start()
	return b.ReadCloser.Read(p)
}

// responseBody counts the time during reads.
type responseBody struct {
	body     io.ReadCloser
	ctx      context.Context
	cancel   context.CancelCauseFunc
	watchdog *watchdog
}

func (b *responseBody) Read(p []byte) (int, error) {
	b.watchdog.start()
	defer b.watchdog.stop()
	n, err := b.body.Read(p)
	if err != nil {
		err = explain(b.ctx, err)
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.cancel(nil)
	return b.body.Close()
}
