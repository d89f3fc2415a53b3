package peeruid

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Lengths and offsets of the kernel's structures inet_diag_req_v2, inet_diag_sockid and inet_diag_msg.
const (
	requestLen  = 8 + idLen
	idLen       = 48
	responseLen = 4 + idLen + 20
	uidOffset   = 4 + idLen + 12
	inodeOffset = uidOffset + 4
)

// anyCookie makes the kernel find a socket by its addresses alone.
const anyCookie = 1<<32 - 1

// queryNetlink queries the kernel for one socket by netlink (sock_diag). It returns ErrUnknown if there is none, or if the kernel
// lacks this interface.
func queryNetlink(p addrPair) (socket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return socket{}, fmt.Errorf("query the kernel for the owner of a connection: %w", err)
	}
	defer unix.Close(fd)
	if err := unix.Sendto(fd, encodeRequest(p), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return socket{}, fmt.Errorf("query the kernel for the owner of a connection: %w", err)
	}
	// The kernel has responded before Sendto returns.
	buf := make([]byte, 4096)
	n, _, err := unix.Recvfrom(fd, buf, unix.MSG_DONTWAIT)
	if err != nil {
		return socket{}, fmt.Errorf("get the owner of a connection from the kernel: %w", err)
	}
	return decodeResponse(buf[:n], p)
}

// encodeRequest encodes the query for one socket.
func encodeRequest(p addrPair) []byte {
	family := byte(unix.AF_INET6)
	if p.local.Addr().Is4() {
		family = unix.AF_INET
	}
	order := binary.NativeEndian
	b := make([]byte, 0, unix.SizeofNlMsghdr+requestLen)
	b = order.AppendUint32(b, unix.SizeofNlMsghdr+requestLen)
	b = order.AppendUint16(b, unix.SOCK_DIAG_BY_FAMILY)
	b = order.AppendUint16(b, unix.NLM_F_REQUEST)
	b = order.AppendUint64(b, 0)                  // sequence number and port
	b = append(b, family, unix.IPPROTO_TCP, 0, 0) // no extensions
	b = order.AppendUint32(b, 1<<32-1)            // in any state
	b = binary.BigEndian.AppendUint16(b, p.local.Port())
	b = binary.BigEndian.AppendUint16(b, p.peer.Port())
	for _, a := range []netip.Addr{p.local.Addr(), p.peer.Addr()} {
		var field [16]byte
		copy(field[:], a.AsSlice())
		b = append(b, field[:]...)
	}
	b = order.AppendUint32(b, 0) // any interface
	b = order.AppendUint32(b, anyCookie)
	return order.AppendUint32(b, anyCookie)
}

// decodeResponse decodes the response. Without a connection, the kernel may describe a program that listens at the address; that
// does not count.
func decodeResponse(b []byte, p addrPair) (socket, error) {
	order := binary.NativeEndian
	if len(b) < unix.SizeofNlMsghdr+4 {
		return socket{}, errors.New("the kernel's response about a connection is too short")
	}
	kind, b := order.Uint16(b[4:]), b[unix.SizeofNlMsghdr:]
	if kind == unix.NLMSG_ERROR {
		errno := unix.Errno(-int32(order.Uint32(b)))
		if errno == unix.ENOENT {
			return socket{}, ErrUnknown
		}
		return socket{}, fmt.Errorf("get the owner of a connection from the kernel: %w", errno)
	}
	if kind != unix.SOCK_DIAG_BY_FAMILY || len(b) < responseLen {
		return socket{}, errors.New("the kernel's response about a connection cannot be read")
	}
	addrLen := 4
	if b[0] == unix.AF_INET6 {
		addrLen = 16
	}
	addrAt := func(port, address int) netip.AddrPort {
		a, _ := netip.AddrFromSlice(b[address : address+addrLen])
		return netip.AddrPortFrom(a.Unmap(), binary.BigEndian.Uint16(b[port:]))
	}
	if found := (addrPair{local: addrAt(4, 8), peer: addrAt(6, 24)}); found != p {
		return socket{}, ErrUnknown
	}
	return socket{state: b[1], uid: order.Uint32(b[uidOffset:]), inode: order.Uint32(b[inodeOffset:])}, nil
}
