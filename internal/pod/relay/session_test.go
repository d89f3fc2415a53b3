package relay

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/yamux"
)

// mutedPipe drops what it sends once it is muted, as a load balancer may.
type mutedPipe struct {
	net.Conn
	muted chan struct{}
}

func (p mutedPipe) Write(b []byte) (int, error) {
	select {
	case <-p.muted:
		return io.Discard.Write(b)
	default:
		return p.Conn.Write(b)
	}
}

func TestSessionEndsOnlyInSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := net.Pipe()
		muted := make(chan struct{})
		near, far := newSession(a, yamux.Server), newSession(mutedPipe{b, muted}, yamux.Client)
		if time.Sleep(10 * maxSilence); near.IsClosed() || far.IsClosed() {
			t.Error("got an idle session closed, want it kept")
		}
		close(muted)
		if time.Sleep(maxSilence + 2*pingInterval); !near.IsClosed() {
			t.Error("got a silent session kept, want it closed")
		}
		time.Sleep(2 * maxSilence)
	})
}
