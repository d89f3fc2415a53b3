//go:build vm

package vm_test

import (
	"strings"
	"testing"
)

// TestClusterInit starts with a binary in root's home, which the confined server cannot read.
func TestClusterInit(t *testing.T) {
	n := installAgent(t)
	n.sh("cp $(command -v agent) /root/agent && apt-get purge -y sheaf && rm -rf /etc/sheaf.d /var/lib/sheaf")
	for range 2 {
		n.sh("unset SHEAF_ADDR; /root/agent cluster init -advertise 127.0.0.1 && /root/agent cluster status")
	}
	if got, want := n.sh("ps -o user= -p %s; systemctl is-enabled sheaf", n.mainPID()), "sheaf\nenabled"; got != want {
		t.Errorf("user and state of the service: got %q, want %q", got, want)
	}
	n.sh("systemctl restart sheaf")
	n.waitFor("env -u SHEAF_ADDR agent cluster token -q client")
}

// TestClusterJoin joins a machine with the package to a server that an ordinary user runs in the foreground.
func TestClusterJoin(t *testing.T) {
	n := installAgent(t)
	const asUser = "env -u SHEAF_ADDR HOME=/home/user setpriv --reuid user --regid user --clear-groups agent"
	n.sh(`useradd -m user && systemd-run --unit server %s cluster init -name server -advertise 127.0.0.2 -foreground`, asUser)
	n.waitFor("%s cluster token -q client > /root/token", asUser)
	n.sh("agent cluster join -name client -advertise 127.0.0.3 127.0.0.2 < /root/token")
	n.waitFor("%s node list | grep -q 'containerd, exec, wasm'", asUser)
	got := n.sh("cd /home/user && %s job run -q -o out -exec -- id -u > /dev/null && cat out/stdout", asUser)
	if !strings.HasPrefix(got, "19000") {
		t.Errorf("the task's user: got %q, want one of the free range", got)
	}
}
