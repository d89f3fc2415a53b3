package stall_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/internal/stall"
)

const (
	limit  = time.Minute
	pieces = 6
	size   = 32 << 10 // of a piece
)

// pacedCopy copies a body, and pauses before each piece.
func pacedCopy(ctx context.Context, dst io.Writer, src io.Reader, pause time.Duration) error {
	for range pieces {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
		if _, err := io.CopyN(dst, src, size); err != nil {
			return err
		}
	}
	return nil
}

func content() io.Reader { return strings.NewReader(strings.Repeat("x", pieces*size)) }

// pauses are those of the four parties to an exchange.
type pauses struct{ producer, peerReads, peerWrites, consumer time.Duration }

func (p pauses) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	req, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil || pacedCopy(ctx, io.Discard, req.Body, p.peerReads) != nil {
		return
	}
	_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
	_ = pacedCopy(ctx, conn, content(), p.peerWrites)
}

func (p pauses) exchange(ctx context.Context) error {
	base := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go p.serve(ctx, theirs)
		return ours, nil
	}}
	body, producer := io.Pipe()
	go func() { producer.CloseWithError(pacedCopy(ctx, producer, content(), p.producer)) }()
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://peer.example/", body)
	if err != nil {
		return err
	}
	req.ContentLength = pieces * size
	resp, err := stall.Transport{Base: base, Limit: limit}.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return pacedCopy(ctx, io.Discard, resp.Body, p.consumer)
}

func TestSilentPeerIsNamed(t *testing.T) {
	for name, p := range map[string]pauses{"upload": {peerReads: time.Hour}, "download": {peerWrites: time.Hour}} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := p.exchange(t.Context())
			if silence, ok := errors.AsType[*stall.Error](err); !ok || silence.Host != "peer.example" || time.Since(start) != limit {
				t.Errorf("%s: got %v after %v, want the peer's silence after %v", name, err, time.Since(start), limit)
			}
		})
	}
}

func TestSlowTransferSurvives(t *testing.T) {
	for name, p := range map[string]pauses{
		"slow upload": {peerReads: limit * 3 / 4}, "slow download": {peerWrites: limit * 3 / 4},
		"paused producer": {producer: 3 * limit}, "paused consumer": {consumer: 3 * limit},
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := p.exchange(t.Context()); err != nil {
				t.Errorf("%s: got %v, want no error", name, err)
			}
		})
	}
}
