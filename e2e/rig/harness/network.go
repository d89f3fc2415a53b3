package harness

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// These count the networks and subnets of this process.
var networks, subnets atomic.Int32

// Network is a bridge in its own namespace. The test has an address on it, and so does each machine.
type Network struct {
	Namespace
	Subnet netip.Prefix
	Host   netip.Addr // the test's own address, whose packets machines never drop

	machines int
}

// ownNetworkEnv is set once the tests run in a network namespace of their own.
const ownNetworkEnv = "SHEAF_TEST_OWN_NETWORK"

// enterOwnNetwork executes the test binary again in a new network namespace, unless it already is in one.
func enterOwnNetwork() error {
	if os.Getenv(ownNetworkEnv) != "" {
		return nil
	}
	const script = `exec unshare -n sh -ec 'ip link set lo up; ip address add 127.0.0.2/8 dev lo; exec "$@"' sh "$@"`
	err := syscall.Exec("/bin/sh", append([]string{"sh", "-c", script, "sh"}, os.Args...), append(os.Environ(), ownNetworkEnv+"=1"))
	return fmt.Errorf("enter a network namespace: %w", err)
}

// NewNetwork creates a network, which is removed when the test ends. It must not touch the host's addresses: when one of
// them changes, Chromium aborts the requests of other packages' tests, even those to loopback.
func NewNetwork(t testing.TB, subnet netip.Prefix) *Network {
	t.Helper()
	if os.Getenv(ownNetworkEnv) == "" {
		t.Fatal("a test that creates networks needs Suite.OwnNetwork")
	}
	if err := needs.CheckPrograms("ip", "nft", "nsenter"); err != nil {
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

// Serve serves HTTP to the network's machines until the test ends, and returns the URL.
func (n *Network) Serve(handler http.Handler) string {
	n.t.Helper()
	listener, err := net.Listen("tcp", netip.AddrPortFrom(n.Host, 0).String())
	if err != nil {
		n.t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(listener) }() // it ends with Close
	n.t.Cleanup(func() { server.Close() })
	return "http://" + listener.Addr().String()
}

// NextSubnet returns a subnet of 256 addresses from the range reserved for benchmarks (RFC 2544), each in turn.
func NextSubnet() netip.Prefix {
	n := subnets.Add(1)
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{198, byte(18 + n/256%2), byte(n % 256), 0}), 24)
}
