package federation

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// transport carries the pool: packets over UDP, and streams over the federation's port.
type transport struct {
	f       *Federation
	ip      net.IP
	port    int
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  chan struct{}
	loops   sync.WaitGroup
}

// maxPacket is the maximum size of a UDP packet.
const maxPacket = 64 << 10

func newTransport(f *Federation, ip netip.Addr, port int) *transport {
	return &transport{f: f, ip: ip.AsSlice(), port: port, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		closed: make(chan struct{})}
}

// FinalAdvertiseAddr returns the address for others to dial.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) { return t.ip, t.port, nil }

// start receives packets and streams until Shutdown.
func (t *transport) start() {
	t.loops.Go(func() {
		buf := make([]byte, maxPacket)
		for {
			n, from, err := t.f.conf.Sockets.Packets.ReadFrom(buf)
			if err != nil {
				select {
				case <-t.closed:
					return
				case <-time.After(10 * time.Millisecond):
					continue
				}
			}
			if n == 0 {
				continue
			}
			select {
			case t.packets <- &memberlist.Packet{Buf: append([]byte(nil), buf[:n]...), From: from, Timestamp: time.Now()}:
			case <-t.closed:
				return
			}
		}
	})
	t.loops.Go(func() {
		for {
			conn, err := t.f.port.Listener(protocolGossip).Accept()
			if err != nil {
				return
			}
			select {
			case t.streams <- conn:
			case <-t.closed:
				conn.Close()
				return
			}
		}
	})
}

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return time.Time{}, err
	}
	_, err = t.f.conf.Sockets.Packets.WriteTo(b, net.UDPAddrFromAddrPort(to))
	if errors.Is(err, net.ErrClosed) {
		err = nil // memberlist continues for a moment after Shutdown, and would log each packet
	}
	return time.Now(), err
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *transport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, to.Addr)
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return t.f.dial(ctx, address, protocolGossip, nil)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(to.Addr, timeout)
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error {
	close(t.closed)
	err := t.f.conf.Sockets.Packets.Close()
	t.f.port.Listener(protocolGossip).Close()
	t.loops.Wait()
	return err
}
