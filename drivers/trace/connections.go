package trace

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

const (
	dnsPort = 53
	// addressBytes covers the family, the port and the address of both kinds of struct sockaddr.
	addressBytes, ipv4Offset, ipv6Offset = 24, 4, 8
)

// connect notes the first TCP connection of a task. One to the loopback address does not count if the task has a server of its own.
func (c call) connect() {
	if !c.task.withConnections || c.task.connection != "" {
		return
	}
	data, _ := c.read(c.args[1], int(min(c.args[2], addressBytes))) // then the call fails
	var address netip.Addr
	switch {
	case len(data) >= ipv4Offset+net.IPv4len && binary.NativeEndian.Uint16(data) == unix.AF_INET:
		address = netip.AddrFrom4([4]byte(data[ipv4Offset:]))
	case len(data) == addressBytes && binary.NativeEndian.Uint16(data) == unix.AF_INET6:
		address = netip.AddrFrom16([16]byte(data[ipv6Offset:])).Unmap()
	default:
		return
	}
	peer := netip.AddrPortFrom(address, binary.BigEndian.Uint16(data[2:]))
	isOwn := c.task.listens && (address.IsLoopback() || address.IsUnspecified())
	if peer.Port() != dnsPort && !isOwn && c.isTCP() {
		c.task.connection = peer.String()
	}
}

// listen notes that a task has a TCP server of its own.
func (c call) listen() { c.task.listens = c.task.listens || c.task.withConnections && c.isTCP() }

// isTCP reports whether the first argument is a TCP socket.
func (c call) isTCP() bool {
	var protocol [32]byte
	n, err := unix.Getxattr(fmt.Sprintf("/proc/%d/fd/%d", c.pid, int32(c.args[0])), "system.sockprotoname", protocol[:])
	return err != nil || bytes.Contains(protocol[:n], []byte("TCP"))
}
