package silence

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// relay forwards connections. The first on which the client sends marker passes budget more bytes, and then none, but stays open.
type relay struct {
	address string
	marker  []byte
	budget  int64

	isChosen, isSilent atomic.Bool
}

// startRelay returns the address of a relay to target. The test fails unless that has fallen silent.
func startRelay(t *testing.T, target, marker string, budget int64) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{address: l.Addr().String(), marker: []byte(marker), budget: budget}
	var conns sync.Map
	t.Cleanup(func() {
		l.Close()
		for conn := range conns.Range {
			conn.(net.Conn).Close()
		}
		if !r.isSilent.Load() {
			t.Errorf("the relay did not fall silent after %q", marker)
		}
	})
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", target)
			if err != nil {
				near.Close()
				continue
			}
			conns.Store(near, nil)
			conns.Store(far, nil)
			var left atomic.Pointer[atomic.Int64] // nil until this connection is chosen
			go r.forward(far, near, &left, true)
			go r.forward(near, far, &left, false)
		}
	}()
	return r.address
}

func (r *relay) forward(to, from net.Conn, left *atomic.Pointer[atomic.Int64], isRequest bool) {
	for buf := make([]byte, 4096); ; {
		n, err := from.Read(buf)
		if isRequest && bytes.Contains(buf[:n], r.marker) && r.isChosen.CompareAndSwap(false, true) {
			budget := new(atomic.Int64)
			budget.Store(r.budget + int64(n))
			left.Store(budget)
		}
		if budget := left.Load(); budget != nil {
			if over := -budget.Add(-int64(n)); over > 0 {
				_, _ = to.Write(buf[:max(0, int64(n)-over)])
				r.isSilent.Store(true)
				return
			}
		}
		if _, writeErr := to.Write(buf[:n]); err != nil || writeErr != nil {
			to.Close()
			return
		}
	}
}
