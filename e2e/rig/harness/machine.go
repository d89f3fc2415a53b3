package harness

import (
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"syscall"
)

// Machine is a network namespace with an address, and a cgroup, so that its processes can be partitioned, frozen and
// killed. It needs root.
type Machine struct {
	Namespace
	cgroup
	Address netip.Addr
	network *Network
	port    string // its link's device on the bridge
}

// NewMachine attaches a machine to the network, with the next free address. Its name has at most 15 characters.
func (n *Network) NewMachine(name string) *Machine {
	n.t.Helper()
	n.machines++
	full := n.Name + "-" + name
	m := &Machine{
		Namespace: newNamespace(n.t, full), cgroup: newCgroup(n.t, full), Address: n.Address(1 + n.machines), network: n, port: name,
	}
	n.IP("link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", full)
	n.IP("link", "set", name, "master", Bridge, "up")
	m.IP("addr", "add", n.CIDR(m.Address), "dev", "eth0")
	m.IP("link", "set", "eth0", "up")
	return m
}

// command prepares a command in the machine's namespace and cgroup.
func (m *Machine) command(program string, args ...string) *exec.Cmd {
	// The shell and nsenter exec the program, so the PID stays the same. The process joins the cgroup by itself, because
	// the kernel (6.18) kills processes cloned into a cgroup that was ever killed.
	join := []string{"-c", `echo 0 >"$0" && exec "$@"`, filepath.Join(m.path, "cgroup.procs")}
	cmd := exec.Command("sh", append(join, m.Command(program, args...).Args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// Cut drops all packets in one direction between this machine and the others of its network.
func (m *Machine) Cut(direction Hook) {
	m.network.t.Helper()
	field := map[Hook]string{Inbound: "saddr", Outbound: "daddr"}[direction]
	m.Filter(direction, fmt.Sprintf("ip %s %s accept; ip %s %s counter drop", field, m.network.Host, field, m.network.Subnet))
}

// DropPercent randomly drops a percentage of the incoming packets from or to a port.
func (m *Machine) DropPercent(percent, port int) {
	m.network.t.Helper()
	// A packet between two such ports matches twice, but is drawn only once.
	m.Filter(Inbound, fmt.Sprintf("th dport != %[1]d th sport != %[1]d accept; numgen random mod 100 < %[2]d counter drop", port, percent))
}
