package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// netnsDir is the directory where ip(8) keeps named namespaces.
const netnsDir = "/run/netns"

// Namespace is a network namespace.
type Namespace struct {
	t    testing.TB
	Name string
}

// newNamespace creates a namespace that is removed when the test ends.
func newNamespace(t testing.TB, name string) Namespace {
	t.Helper()
	t.Cleanup(func() {
		if err := removeNamespace(filepath.Join(netnsDir, name)); err != nil {
			t.Error(err)
		}
	})
	ip(t, "netns", "add", name)
	ip(t, "-n", name, "link", "set", "lo", "up")
	return Namespace{t, name}
}

// removeNamespace removes a namespace. It ignores that another process may have removed it first.
func removeNamespace(path string) error {
	out, err := exec.Command("ip", "netns", "del", filepath.Base(path)).CombinedOutput()
	if _, statErr := os.Stat(path); err != nil && !errors.Is(statErr, os.ErrNotExist) {
		return fmt.Errorf("remove namespace %s: %w\n%s", path, err, out)
	}
	return nil
}

// Command prepares a command in the namespace. Unlike `ip netns exec`, it leaves /sys and its cgroups visible.
func (n Namespace) Command(program string, args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--net=" + filepath.Join(netnsDir, n.Name), "--", program}, args...)...)
}

// IP runs ip(8) in the namespace.
func (n Namespace) IP(args ...string) {
	n.t.Helper()
	ip(n.t, append([]string{"-n", n.Name}, args...)...)
}

// Hook is a netfilter hook.
type Hook string

// The hooks, seen from the namespace.
const (
	Inbound  Hook = "input"
	Outbound Hook = "output"
	Forward  Hook = "forward"
)

// Filter applies rules of nft(8), separated by semicolons, to packets. It replaces the rules at this hook.
func (n Namespace) Filter(hook Hook, rules string) {
	n.t.Helper()
	script := fmt.Sprintf(
		"table inet sheaf_%[1]s\ndelete table inet sheaf_%[1]s\ntable inet sheaf_%[1]s {\n"+
			" chain c {\n type filter hook %[1]s priority 0\n %[2]s\n }\n}\n",
		hook, strings.ReplaceAll(rules, "; ", "\n "))
	nft := n.Command("nft", "-f", "-")
	nft.Stdin = strings.NewReader(script)
	if out, err := nft.CombinedOutput(); err != nil {
		n.t.Fatalf("nft in %s: %v\n%s%s", n.Name, err, script, out)
	}
}

// Dropped returns how many packets the rules have counted.
func (n Namespace) Dropped() (packets int) {
	n.t.Helper()
	out, err := n.Command("nft", "list", "ruleset").CombinedOutput()
	if err != nil {
		n.t.Fatalf("nft in %s: %v\n%s", n.Name, err, out)
	}
	fields := strings.Fields(string(out))
	for i, f := range fields {
		if f == "packets" {
			v, _ := strconv.Atoi(fields[i+1])
			packets += v
		}
	}
	return packets
}

// Heal removes all rules.
func (n Namespace) Heal() {
	n.t.Helper()
	if out, err := n.Command("nft", "flush", "ruleset").CombinedOutput(); err != nil {
		n.t.Fatalf("nft in %s: %v\n%s", n.Name, err, out)
	}
}

func ip(t testing.TB, args ...string) {
	t.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		t.Fatalf("ip %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}
