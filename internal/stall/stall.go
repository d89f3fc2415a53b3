// Package stall ends HTTP transfers whose peer has fallen silent. Only time spent waiting for the peer counts, so a transfer may take
// any time while it makes progress, and the producer or consumer of a body may pause.
package stall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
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
// connect, and the wait for the response's header.
type Transport struct {
	Base  http.RoundTripper
	Limit time.Duration
}

// RoundTrip sends a request.
func (t Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	x := &exchange{ctx: ctx, cancel: cancel, silence: &Error{Host: req.URL.Host, Limit: t.Limit}}
	sending := &watchdog{exchange: x}
	resp, err := t.Base.RoundTrip(watchRequest(req.WithContext(ctx), sending))
	sending.close()
	if err != nil {
		cancel(nil)
		return nil, x.explain(err)
	}
	resp.Body = &responseBody{body: resp.Body, watchdog: watchdog{exchange: x}}
	return resp, nil
}

// CloseIdleConnections passes the call of [http.Client] on to Base.
func (t Transport) CloseIdleConnections() { (&http.Client{Transport: t.Base}).CloseIdleConnections() }

// exchange is a request with its response.
type exchange struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	silence *Error
}

// explain replaces the error of a cancellation by a watchdog, which callers would take for their own, and not retry.
func (x *exchange) explain(err error) error {
	if errors.Is(context.Cause(x.ctx), x.silence) {
		return x.silence
	}
	return err
}

// watchdog cancels an exchange if it is started and not stopped within the limit.
type watchdog struct {
	*exchange
	mu     sync.Mutex
	timer  *time.Timer
	closed bool
}

func (w *watchdog) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.closed:
	case w.timer == nil:
		w.timer = time.AfterFunc(w.silence.Limit, func() { w.cancel(w.silence) })
	default:
		w.timer.Reset(w.silence.Limit)
	}
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
	}
}

// close stops the watchdog permanently: a transport may still read the request's body after the response has begun.
func (w *watchdog) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.stop()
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
	watchdog watchdog
}

func (b *responseBody) Read(p []byte) (int, error) {
	b.watchdog.start()
	defer b.watchdog.stop()
	n, err := b.body.Read(p)
	if err != nil {
		err = b.watchdog.explain(err)
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.watchdog.cancel(nil)
	return b.body.Close()
}
