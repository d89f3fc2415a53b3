package peeruid

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// Columns of /proc/net/tcp.
const (
	localColumn = 1
	peerColumn  = 2
	stateColumn = 3
	uidColumn   = 7
	inodeColumn = 9
)

// searchProc searches for a socket in the kernel's lists in /proc. A line may have the inode of an open socket, and the user of
// the same socket after it was closed, which is root. So the socket must still be open afterwards.
func searchProc(p addrPair) (socket, error) {
	s, err := searchProcOnce(p)
	if err != nil {
		return socket{}, err
	}
	after, err := searchProcOnce(p)
	if err != nil || after.inode != s.inode {
		return socket{}, ErrUnknown
	}
	return s, nil
}

// searchProcOnce reads the lists once. A program may use an IPv6 socket for an IPv4 connection, which is in the list of
// IPv6.
func searchProcOnce(p addrPair) (socket, error) {
	lists := map[string]addrPair{"/proc/net/tcp6": {local: as16(p.local), peer: as16(p.peer)}}
	if p.local.Addr().Is4() {
		lists["/proc/net/tcp"] = p
	}
	for path, p := range lists {
		s, err := searchFile(path, p)
		if !errors.Is(err, ErrUnknown) && !errors.Is(err, fs.ErrNotExist) { // without IPv6, its list is missing
			return s, err
		}
	}
	return socket{}, ErrUnknown
}

func searchFile(path string, p addrPair) (socket, error) {
	f, err := os.Open(path)
	if err != nil {
		return socket{}, fmt.Errorf("search for the owner of a connection: %w", err)
	}
	defer f.Close()
	local, peer := formatProcAddr(p.local), formatProcAddr(p.peer)
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if !strings.Contains(lines.Text(), local) {
			continue
		}
		c := strings.Fields(lines.Text())
		if len(c) <= inodeColumn || c[localColumn] != local || c[peerColumn] != peer {
			continue
		}
		state, err1 := strconv.ParseUint(c[stateColumn], 16, 8)
		uid, err2 := strconv.ParseUint(c[uidColumn], 10, 32)
		inode, err3 := strconv.ParseUint(c[inodeColumn], 10, 64)
		if err := errors.Join(err1, err2, err3); err != nil {
			return socket{}, fmt.Errorf("read %s: %w", path, err)
		}
		return socket{state: uint8(state), uid: uint32(uid), inode: uint32(inode)}, nil
	}
	if err := lines.Err(); err != nil {
		return socket{}, fmt.Errorf("read %s: %w", path, err)
	}
	return socket{}, ErrUnknown
}

func as16(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom16(a.Addr().As16()), a.Port())
}

// formatProcAddr writes an address as the lists do: words of 32 bits in the machine's byte order, and the port.
func formatProcAddr(a netip.AddrPort) string {
	var b strings.Builder
	for ip := a.Addr().AsSlice(); len(ip) > 0; ip = ip[4:] {
		fmt.Fprintf(&b, "%08X", binary.NativeEndian.Uint32(ip))
	}
	fmt.Fprintf(&b, ":%04X", a.Port())
	return b.String()
}
