package harness

import (
	"fmt"
	"strconv"
	"strings"
)

// Traffic is the bytes that a machine has received and sent, with the headers of their packets.
type Traffic struct{ In, Out int }

// Traffic returns the counters of each machine's link, by the machine's name.
func (n *Network) Traffic() map[string]Traffic {
	n.t.Helper()
	out, err := n.Command("cat", "/proc/net/dev").CombinedOutput()
	if err != nil {
		n.t.Fatalf("read the counters of %s: %v\n%s", n.Name, err, out)
	}
	links := map[string]Traffic{}
	for line := range strings.Lines(string(out)) {
		if name, counters, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields := strings.Fields(counters)
			toBridge, _ := strconv.Atoi(fields[0])
			fromBridge, _ := strconv.Atoi(fields[8])
			links[name] = Traffic{In: fromBridge, Out: toBridge}
		}
	}
	return links
}

// Cap limits the machine's link in each direction. Its queue is long, so that no bytes are dropped and counted again. It needs tc(8).
func (m *Machine) Cap(bytesPerSecond int) {
	m.network.t.Helper()
	for device, n := range map[string]Namespace{"eth0": m.Namespace, m.port: m.network.Namespace} {
		args := fmt.Sprintf("qdisc replace dev %s root tbf rate %dbps burst 80k limit 16m", device, bytesPerSecond)
		if out, err := n.Command("tc", strings.Fields(args)...).CombinedOutput(); err != nil {
			n.t.Fatalf("tc %s in %s: %v\n%s", args, n.Name, err, out)
		}
	}
}
