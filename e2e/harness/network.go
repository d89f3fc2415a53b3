package harness

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
)

// networks counts the networks of this process.
var networks atomic.Int32

// Network is a bridge in its own namespace. The test has an address on it, and so does each machine.
type Network struct {
	Namespace
	Subnet netip.Prefix
	Host   netip.Addr // the test's own address, whose packets machines never drop

	machines int
}

// NewNetwork creates a network, which is removed when the test ends.
func NewNetwork(t testing.TB, subnet netip.Prefix) *Network {
	t.Helper()
	if err := findTools("ip", "nft", "nsenter"); err != nil {
		t.Fatal(err)
	}
	number := networks.Add(1)
	device := fmt.Sprintf("shf%d-%d", os.Getpid(), number)
	// The link disappears with its other end, but maybe later.
	t.Cleanup(func() { _ = exec.Command("ip", "link", "del", device).Run() })
	n := &Network{Namespace: newNamespace(t, fmt.Sprintf("%s%d-%d", prefix, os.Getpid(), number)), Subnet: subnet}
	n.Host = n.Address(1)
	n.IP("link", "add", Bridge, "type", "bridge")
	n.IP("link", "set", Bridge, "up")
	ip(t, "link", "add", device, "type", "veth", "peer", "name", "host", "netns", n.Name)
	n.IP("link", "set", "host", "master", Bridge, "up")
	ip(t, "addr", "add", n.CIDR(n.Host), "dev", device)
	ip(t, "link", "set", device, "up")
	return n
}

// Bridge is the name of the bridge in a network's namespace.
const Bridge = "bridge"

// Address returns an address of the network by its number.
func (n *Network) Address(number int) netip.Addr {
	b := n.Subnet.Addr().As4()
	b[3] += byte(number)
	return netip.AddrFrom4(b)
}

// CIDR returns the address with the length of the network's prefix, as ip(8) takes it.
func (n *Network) CIDR(address netip.Addr) string {
	return netip.PrefixFrom(address, n.Subnet.Bits()).String()
}

// ClaimSubnet picks a subnet of 256 addresses from the range reserved for benchmarks (RFC 2544). A socket, which closes
// with the test or its process, keeps tests that start at the same moment from picking the same one.
func ClaimSubnet(t testing.TB) netip.Prefix {
	t.Helper()
	for {
		subnet := netip.PrefixFrom(netip.AddrFrom4([4]byte{198, byte(18 + rand.IntN(2)), byte(rand.IntN(256)), 0}), 24)
		claim, err := net.Listen("unix", "@"+prefix+subnet.Addr().String())
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if !hasAddressIn(t, subnet) {
			t.Cleanup(func() { claim.Close() })
			return subnet
		}
		claim.Close()
	}
}

// hasAddressIn reports whether the host already has an address in the subnet.
func hasAddressIn(t testing.TB, subnet netip.Prefix) bool {
	t.Helper()
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(addresses, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && subnet.Contains(p.Addr())
	})
}
