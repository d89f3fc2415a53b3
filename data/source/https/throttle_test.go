package https

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// memoryListener is an in-memory network, whose waits synctest can control.
type memoryListener struct {
	conns chan net.Conn
	once  sync.Once
	done  chan struct{}
}

func (m *memoryListener) Accept() (net.Conn, error) {
	select {
	case c := <-m.conns:
		return c, nil
	case <-m.done:
		return nil, net.ErrClosed
	}
}

func (m *memoryListener) Close() error   { m.once.Do(func() { close(m.done) }); return nil }
func (m *memoryListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 443} }

func (m *memoryListener) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	sheafErr, secondary := net.Pipe()
	select {
	case m.conns <- secondary:
		return sheafErr, nil
	case <-m.done:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// TestQuota checks that a run over 60 URLs succeeds on a server that allows 20 requests in 10 seconds and sends
// Retry-After.
func TestQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var windowStart, rejectedAt, until time.Time
		n, early := 0, 0
		s := &server{files: map[string]string{}}
		s.intercept = func(w http.ResponseWriter, _ *http.Request) bool {
			mu.Lock()
			defer mu.Unlock()
			now := time.Now()
			if now.After(rejectedAt) && now.Before(until) { // earlier requests were already in flight
				early++
			}
			if now.Sub(windowStart) >= 10*time.Second {
				windowStart, n = now, 0
			}
			if n++; n <= 20 {
				return false
			}
			rejectedAt, until = now, windowStart.Add(10*time.Second)
			w.Header().Set("Retry-After", strconv.Itoa(int(time.Until(until).Seconds()+1)))
			w.WriteHeader(http.StatusTooManyRequests)
			return true
		}
		network := &memoryListener{conns: make(chan net.Conn), done: make(chan struct{})}
		s.Server = httptest.NewUnstartedServer(s)
		s.Listener.Close()
		s.Listener = network
		s.StartTLS()
		defer s.Close()
		var list strings.Builder
		for i := range 60 {
			s.put(fmt.Sprintf("f%d", i), "content")
			fmt.Fprintf(&list, "f%d\n", i)
		}
		c, err := newClient(Options{connect: loopbackOnly(t), Hosts: []Host{s.host()}})
		if err != nil {
			t.Fatal(err)
		}
		transport := c.hosts[0].transport
		transport.DialContext = network.dial
		defer transport.CloseIdleConnections()
		listResource, err := parse(s.put("list.txt", list.String()) + "#list")
		if err != nil {
			t.Fatal(err)
		}
		src := &listSource{baseSource: &baseSource{client: c, resource: listResource}}
		if all := sourcetest.List(t, src, source.Scope{}); len(all) != 60 {
			t.Errorf("got %d files, want 60", len(all))
		}
		mu.Lock()
		if early > 0 {
			t.Errorf("got %d requests before Retry-After, want 0", early)
		}
		mu.Unlock()
		// A canceled run does not wait for the host.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for err == nil {
			err = src.List(ctx, source.Scope{}, func([]sheaf.Entry) error { return nil })
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want context.DeadlineExceeded", err)
		}
	})
}
