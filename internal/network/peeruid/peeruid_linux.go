package peeruid

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// TCP states, as the kernel numbers them.
const (
	established = 1
	finWait1    = 4
	finWait2    = 5
	closeWait   = 8
)

// addrPair identifies a TCP socket by its own address and the address of its peer.
type addrPair struct{ local, peer netip.AddrPort }

// socket is the kernel's description of a TCP socket.
type socket struct {
	state uint8
	uid   uint32
	inode uint32 // 0 if no process has the socket open; uid then means nothing
}

// Lookup returns the ID of the user whose process opened the connection c. It must be called before the first read, when the
// caller most likely still holds its end.
func Lookup(c net.Conn) (uid int, err error) {
	raw, ok := c.(syscall.Conn)
	if !ok {
		return 0, fmt.Errorf("%T is not a socket", c)
	}
	local, err := toAddrPort(c.LocalAddr())
	if err != nil {
		return 0, err
	}
	peer, err := toAddrPort(c.RemoteAddr())
	if err != nil {
		return 0, err
	}
	s, err := findSocket(addrPair{local: peer, peer: local})
	if err != nil {
		return 0, err
	}
	if !slices.Contains([]uint8{established, finWait1, finWait2}, s.state) || s.inode == 0 {
		return 0, ErrUnknown
	}
	// If our end has been reset, the caller is gone, and the socket found may be another program's with the same port.
	if state, err := tcpState(raw); err != nil {
		return 0, err
	} else if state != established && state != closeWait {
		return 0, ErrUnknown
	}
	if overflow, err := overflowUID(); err != nil {
		return 0, err
	} else if int(s.uid) == overflow {
		return 0, errors.New("the caller's user does not exist in this user namespace")
	}
	return int(s.uid), nil
}

func toAddrPort(a net.Addr) (netip.AddrPort, error) {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.AddrPort{}, fmt.Errorf("%s is not a TCP address", a)
	}
	addr := tcp.AddrPort()
	return netip.AddrPortFrom(addr.Addr().Unmap().WithZone(""), addr.Port()), nil
}

// findSocket returns the socket with these addresses. Where the kernel does not respond by netlink, it searches the list in
// /proc, which takes longer on machines with many connections.
func findSocket(p addrPair) (socket, error) {
	s, err := queryNetlink(p)
	if err == nil {
		return s, nil
	}
	if _, local := queryNetlink(addrPair{local: p.peer, peer: p.local}); local == nil { // it responds for our end
		return socket{}, err
	}
	return searchProc(p)
}

// tcpState returns the TCP state of our own end.
func tcpState(c syscall.Conn) (uint8, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, fmt.Errorf("get the connection's state: %w", err)
	}
	var info *unix.TCPInfo
	var infoErr error
	err = raw.Control(func(fd uintptr) { info, infoErr = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if err = errors.Join(err, infoErr); err != nil {
		return 0, fmt.Errorf("get the connection's state: %w", err)
	}
	return info.State, nil
}

// noUID is the ID that means no user.
const noUID = -1

// overflowUID returns the user ID that represents all users outside of this process's user namespace, as in a rootless
// container, or noUID if it contains all users.
var overflowUID = sync.OnceValues(func() (int, error) {
	users, err := os.ReadFile("/proc/self/uid_map")
	if err != nil {
		return noUID, fmt.Errorf("read the users of this namespace: %w", err)
	}
	if identityMap := []string{"0", "0", "4294967295"}; slices.Equal(strings.Fields(string(users)), identityMap) {
		return noUID, nil
	}
	data, err := os.ReadFile("/proc/sys/kernel/overflowuid")
	if err != nil {
		return noUID, fmt.Errorf("read the ID of users outside of this namespace: %w", err)
	}
	return strconv.Atoi(strings.TrimSpace(string(data)))
})
