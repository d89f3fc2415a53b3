package regions

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// roundTrip is the time between two regions and back, unless a test changes it.
const roundTrip = 80 * time.Millisecond

// wan connects the networks of the regions. Each has a virtual switch with a device in the region's namespace. A wire
// with a delay leads from there to the switch in the middle.
type wan struct {
	t          testing.TB
	dir        string // for the switches' sockets
	coreSwitch string
	subnet     netip.Prefix
	links      []*link
}

// link connects one region. Packets between two regions pass two links.
type link struct {
	t        testing.TB
	network  *harness.Network
	address  netip.Addr
	commands io.Writer // to the wire
}

// device is the name of the link's device in the region's namespace.
const device = "wan"

func newWAN(t testing.TB, subnet netip.Prefix) *wan {
	t.Helper()
	w := &wan{t: t, dir: harness.TempDir(t), subnet: subnet}
	w.coreSwitch = filepath.Join(w.dir, "middle")
	w.run(exec.Command("vde_switch", "-s", w.coreSwitch))
	w.waitForSwitch(w.coreSwitch)
	return w
}

// run starts a program that ends when the test does, because it reads commands from its stdin.
func (w *wan) run(cmd *exec.Cmd) io.Writer {
	w.t.Helper()
	in, err := cmd.StdinPipe()
	if err != nil {
		w.t.Fatal(err)
	}
	harness.StartDaemon(w.t, cmd)
	return in
}

func (w *wan) waitForSwitch(path string) {
	w.t.Helper()
	harness.WaitFor(w.t, "there is a switch at "+path, func() bool {
		_, err := os.Stat(filepath.Join(path, "ctl"))
		return err == nil
	})
}

// connect makes a region's network reach the others. Its namespace becomes the router.
func (w *wan) connect(n *harness.Network) *link {
	w.t.Helper()
	l := &link{t: w.t, network: n, address: nthAddress(w.subnet, len(w.links)+1)}
	socket := filepath.Join(w.dir, fmt.Sprint(len(w.links)))
	w.run(n.Command("vde_switch", "-s", socket, "-t", device))
	w.waitForSwitch(socket)
	l.commands = w.run(exec.Command("wirefilter", "-v", socket+":"+w.coreSwitch, "-d", delay(roundTrip)))
	n.IP("addr", "add", netip.PrefixFrom(l.address, w.subnet.Bits()).String(), "dev", device)
	n.IP("link", "set", device, "up")
	n.IP("addr", "add", n.CIDR(router(n)), "dev", harness.Bridge)
	if out, err := n.Command("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward").CombinedOutput(); err != nil {
		w.t.Fatalf("forward packets in %s: %v\n%s", n.Name, err, out)
	}
	for _, other := range w.links {
		n.IP("route", "add", other.network.Subnet.String(), "via", other.address.String())
		other.network.IP("route", "add", n.Subnet.String(), "via", l.address.String())
	}
	w.links = append(w.links, l)
	return l
}

// router returns the address of a network's router, the last one of its subnet.
func router(n *harness.Network) netip.Addr {
	return n.Address(1<<(32-n.Subnet.Bits()) - 2)
}

func nthAddress(subnet netip.Prefix, number int) netip.Addr {
	b := subnet.Addr().As4()
	b[3] += byte(number)
	return netip.AddrFrom4(b)
}

// delay returns the delay of one wire in each direction, in milliseconds. A round trip passes four times.
func delay(roundTrip time.Duration) string {
	return fmt.Sprint((roundTrip / 4).Milliseconds())
}

// setRoundTrip changes the delay between this region and the others. The round trip is half of this one, and half of the usual
// one.
func (l *link) setRoundTrip(roundTrip time.Duration) {
	l.t.Helper()
	if _, err := fmt.Fprintf(l.commands, "delay %s\n", delay(roundTrip)); err != nil {
		l.t.Fatal(err)
	}
}

// direction is a direction of packets, seen from a region.
type direction string

const (
	inbound  direction = "iifname"
	outbound direction = "oifname"
)

// cut drops all packets between this region and the others, in one direction or in both.
func (l *link) cut(directions ...direction) {
	l.t.Helper()
	rules := ""
	for i, w := range directions {
		if i > 0 {
			rules += "; "
		}
		rules += fmt.Sprintf("%s %s counter drop", w, device)
	}
	l.network.Filter(harness.Forward, rules)
}

// heal connects the region again.
func (l *link) heal() {
	l.t.Helper()
	l.network.Heal()
	l.setRoundTrip(roundTrip)
}
