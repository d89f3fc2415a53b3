package federation

import (
	"errors"
	"net"
	"strconv"
)

// Sockets are the two sockets of the federation's port.
type Sockets struct {
	Streams net.Listener   // TCP
	Packets net.PacketConn // UDP
}

// maxPortAttempts is how often to search for a port that is free for both TCP and UDP.
const maxPortAttempts = 32

// Listen opens a port for TCP and UDP. Port 0 takes any.
func Listen(host string, port int) (Sockets, error) {
	for attempt := 1; ; attempt++ {
		streams, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			return Sockets{}, err
		}
		packets, err := net.ListenPacket("udp", streams.Addr().String())
		if err == nil {
			return Sockets{Streams: streams, Packets: packets}, nil
		}
		streams.Close()
		if port != 0 || attempt == maxPortAttempts {
			return Sockets{}, err
		}
	}
}

// Close closes both sockets.
func (s Sockets) Close() error {
	if s.Streams == nil {
		return nil
	}
	err := errors.Join(s.Streams.Close(), s.Packets.Close())
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
