package federation_test

import (
	"io"
	"net"
	"strconv"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/internal/network/federation"
)

// relay stands between a server and all others, on another loopback address with the same port. While it is frozen, it
// passes on nothing but keeps the connections open, like a network that drops all packets.
type relay struct {
	sockets federation.Sockets
	to      string
	loops   sync.WaitGroup

	mu     sync.Mutex
	thawed *sync.Cond
	frozen bool
	closed bool
	conns  []io.Closer
}

const relayHost = "127.0.0.2"

// newRelay returns the sockets of a server behind a relay.
func newRelay(t *testing.T) (*relay, federation.Sockets) {
	t.Helper()
	for {
		own, err := federation.Listen("127.0.0.1", 0)
		if err != nil {
			t.Fatal(err)
		}
		_, data, _ := net.SplitHostPort(own.Streams.Addr().String())
		port, _ := strconv.Atoi(data)
		sockets, err := federation.Listen(relayHost, port)
		if err != nil { // taken there
			own.Close()
			continue
		}
		r := &relay{sockets: sockets, to: own.Streams.Addr().String()}
		r.thawed = sync.NewCond(&r.mu)
		r.loops.Go(r.relayStreams)
		r.loops.Go(r.relayPackets)
		t.Cleanup(r.close)
		return r, own
	}
}

func (r *relay) freeze(frozen bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.frozen = frozen
	r.thawed.Broadcast()
}

// pass waits until the relay is not frozen, and reports whether it is still open.
func (r *relay) pass() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.frozen && !r.closed {
		r.thawed.Wait()
	}
	return !r.closed
}

// track closes c with the relay. It reports whether the relay is still open.
func (r *relay) track(c io.Closer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		c.Close()
		return false
	}
	r.conns = append(r.conns, c)
	return true
}

func (r *relay) close() {
	r.mu.Lock()
	r.closed = true
	r.sockets.Close()
	for _, c := range r.conns {
		c.Close()
	}
	r.thawed.Broadcast()
	r.mu.Unlock()
	r.loops.Wait()
}

func (r *relay) relayStreams() {
	for {
		from, err := r.sockets.Streams.Accept()
		if err != nil {
			return
		}
		r.loops.Go(func() {
			defer from.Close()
			if !r.track(from) || !r.pass() {
				return
			}
			to, err := net.Dial("tcp", r.to)
			if err != nil || !r.track(to) {
				return
			}
			r.loops.Go(func() { r.copy(to, from) })
			r.copy(from, to)
		})
	}
}

func (r *relay) copy(to, from net.Conn) {
	defer to.Close()
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if !r.pass() {
			return
		}
		if _, writeErr := to.Write(buf[:n]); err != nil || writeErr != nil {
			return
		}
	}
}

func (r *relay) relayPackets() {
	to, err := net.ResolveUDPAddr("udp", r.to)
	if err != nil {
		panic(err)
	}
	buf := make([]byte, 64<<10)
	for {
		n, _, err := r.sockets.Packets.ReadFrom(buf)
		if err != nil {
			return
		}
		r.mu.Lock()
		frozen := r.frozen
		r.mu.Unlock()
		if !frozen {
			_, _ = r.sockets.Packets.WriteTo(buf[:n], to)
		}
	}
}
