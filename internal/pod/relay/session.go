package relay

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
)

const (
	pingInterval = 2 * time.Second
	// maxSilence ends a connection that a load balancer has dropped. Any byte counts, so data cannot delay the sign of life.
	maxSilence = 10 * time.Second
	// window bounds how much of one pod's data the heartbeat of another may wait behind.
	window = 512 << 10
)

// watchedPipe notes when it has last received something.
type watchedPipe struct {
	io.ReadWriteCloser
	hasReceived atomic.Bool
}

func (p *watchedPipe) Read(b []byte) (int, error) {
	n, err := p.ReadWriteCloser.Read(b)
	if n > 0 {
		p.hasReceived.Store(true)
	}
	return n, err
}

// newSession multiplexes a pipe until that ends or falls silent. side is yamux.Client or yamux.Server.
func newSession(pipe io.ReadWriteCloser, side func(io.ReadWriteCloser, *yamux.Config) (*yamux.Session, error)) *yamux.Session {
	c := yamux.DefaultConfig()
	c.EnableKeepAlive, c.ConnectionWriteTimeout, c.MaxStreamWindowSize, c.LogOutput = false, 2*LauncherTimeout, window, io.Discard
	watched := &watchedPipe{ReadWriteCloser: pipe}
	s, _ := side(watched, c) // the configuration is valid
	go func() {
		defer s.Close()
		for silent := time.Duration(0); silent < maxSilence && !s.IsClosed(); silent += pingInterval {
			go func() { _, _ = s.Ping() }() // its reply counts as any other byte
			if time.Sleep(pingInterval); watched.hasReceived.Swap(false) {
				silent = -pingInterval
			}
		}
	}()
	return s
}
