package operations

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

const (
	joinClient   = "echo CLIENT-TOKEN | agent cluster join 10.20.0.11"
	joinServer   = "echo SERVER-TOKEN | agent cluster join 10.20.0.11"
	resetMachine = "systemctl disable --now sheaf; rm -r /etc/sheaf.d /var/lib/sheaf"
	// startMember ends even if the agent starts by mistake.
	startMember = "timeout 60 agent start -config /etc/sheaf.d"
	listNodes   = "agent node list -t '{{range .}}{{.name}} {{.status}} {{.address}}\n{{end}}'"
)

// TestUntidyMachines: init and join assumed a new machine with one fixed address. Each step continues the one before it.
func TestUntidyMachines(t *testing.T) {
	needs.Programs(t, "nft", "script")
	s := newMemberSite(t, machine{"server-1", "10.20.0.11"}, machine{"client-1", "10.20.0.21"}, machine{"other", "10.20.0.22"})
	checkFirstInit(s)
	checkTokenInput(s)
	checkMissingDriver(s)
	checkNewAddress(s)
	checkRenamedServer(s)
	checkSharedHome(s)
	checkCopies(s)
	checkFirewall(s)
}

// TestMachinesChangeRoles: what a machine had been before broke its next role. Each step continues the one before it.
func TestMachinesChangeRoles(t *testing.T) {
	s := newMemberSite(t, machine{"server-1", "10.20.0.11"}, machine{"client-1", "10.20.0.21"}, machine{"other", "10.20.0.22"})
	s.noteTokens(s.run("server-1", "agent cluster init"))
	checkServiceProgram(s)
	checkServiceUser(s)
	checkRemovedClient(s)
	checkRepeatedInit(s)
}

// checkFirstInit: init failed beside a bridge for containers.
func checkFirstInit(s *site) {
	s.run("server-1", "ip link add docker0 up type bridge; ip addr add 172.17.0.1/16 dev docker0; ip route del default")
	s.wantRejection("server-1", "agent cluster init", "no default route", "-advertise")
	s.noteTokens(s.want("server-1", "ip route add default via 10.20.0.1; agent cluster init",
		"join 10.20.0.11 ", "no -client", "https://10.20.0.11:7610/ui/"))
}

// checkTokenInput: on a terminal, join waited for its token without a word, even with -token.
func checkTokenInput(s *site) {
	for _, api := range []string{"10.20.0.11:7610", "https://10.20.0.11:7610"} {
		s.wantRejection("client-1", "echo CLIENT-TOKEN | agent cluster join "+api, "RPC port", "7611")
	}
	s.want("client-1", "script -qec 'agent cluster join -token CLIENT-TOKEN 10.20.0.11' /dev/null",
		"client-1 is a client of the cluster; usable drivers: exec, wasm")
	s.want("client-1", "echo CLIENT-TOKEN | TERM=xterm script -qec 'agent cluster join 10.20.0.11' /dev/null", "paste the token")
}

// checkMissingDriver: the reason had no remedy.
func checkMissingDriver(s *site) {
	s.write("server-1/root/image.hcl", `job "image" {
  task "t" {
    driver = "apptainer"
    config { image = "busybox:1.36" }
  }
}`)
	s.wantFailure("server-1", "agent job plan image.hcl", "has no driver", "install apptainer", "client.drivers")
}

// checkNewAddress: a client could not start after DHCP had given it another address.
func checkNewAddress(s *site) {
	s.run("client-1", `systemctl stop sheaf; ip addr flush dev eth0; ip addr add 10.20.0.121/24 dev eth0
		printf 'bind = "10.20.0.21"\nadvertise = "10.20.0.21"\n' > /etc/sheaf.d/fixed.hcl`) // as 0.6.0 has saved them
	s.wantRejection("client-1", joinClient, "no address of this machine", "remove both")
	s.run("client-1", "rm /etc/sheaf.d/fixed.hcl; systemctl start sheaf")
	s.await("server-1", listNodes, "client-1 ready 10.20.0.121:7611")
	for _, address := range []string{"10.20.0.131", "10.20.0.121"} { // while it runs
		s.run("client-1", "ip addr flush dev eth0; ip addr add "+address+"/24 dev eth0")
		s.await("server-1", listNodes, "client-1 ready "+address+":7611")
	}
}

// checkRenamedServer: it no longer started, although it had its address.
func checkRenamedServer(s *site) {
	s.run("server-1", "systemctl stop sheaf; hostname batch-01; systemctl start sheaf")
	s.await("server-1", listNodes, "client-1 ready")
	s.run("server-1", "hostname server-1")
}

// checkSharedHome: on the second machine, join succeeded and created no member.
func checkSharedHome(s *site) {
	const join = "HOME=/srv/home setpriv --reuid 1500 --regid 1500 --clear-groups agent cluster join -token CLIENT-TOKEN 10.20.0.11"
	s.want("other", "install -d -o 1500 /srv/home; hostname pc-1; "+join, "pc-1 is a client")
	s.wantRejection("other", "hostname pc-2; "+join, `called "pc-1"`, "XDG_CONFIG_HOME and XDG_DATA_HOME")
	s.want("other", "XDG_CONFIG_HOME=/srv/home/pc-2 XDG_DATA_HOME=/srv/home/pc-2 "+join+"; hostname other")
	s.want("server-1", "agent cluster status -q", "pc-1\npc-2\n")
}

// checkCopies: only its fixed address kept a clone from acting as its original.
func checkCopies(s *site) {
	s.run("client-1", "systemctl stop sheaf; hostname renamed")
	s.run("other", "ssh client-1 tar cC / etc/sheaf.d var/lib/sheaf | tar xC /")
	s.wantRejection("other", joinClient, `on another machine, called "client-1"`, "clone")
	s.run("other", "rm -r /etc/sheaf.d /var/lib/sheaf")

	s.wantRejection("client-1", startMember, "renamed", "delete /var/lib/sheaf/member/host.json")
	s.run("client-1", "rm /var/lib/sheaf/member/host.json; echo 1111 > /etc/machine-id")
	s.want("client-1", joinClient, "client-1 is a client")
	s.wantFailure("client-1", "echo 2222 > /etc/machine-id; "+startMember, `on another machine, called "renamed"`)
	s.run("client-1", "echo 1111 > /etc/machine-id")
}

// checkServiceProgram: the service ran any program called agent, as root.
func checkServiceProgram(s *site) {
	s.run("other", "mv /usr/local/bin/agent /usr/local/sbin; for name in agent sheaf; do cp /bin/false /usr/local/bin/$name; done")
	s.wantRejection("other", joinServer, "both are other programs")
	s.want("other", "rm /usr/local/bin/sheaf; "+joinServer+"; cmp /bin/false /usr/local/bin/agent; cat /etc/systemd/system/sheaf.service",
		"other is a server", "ExecStart=/usr/local/bin/sheaf ")
	s.wantFailure("other", "agent cluster status", "copy ~/.config/sheaf/cluster")
}

// checkServiceUser: `config check` passed files that the service could not read, and a former server kept its user as a client.
func checkServiceUser(s *site) {
	const check = "agent config check /etc/sheaf.d"
	s.run("other", "chown -R sheaf: /var/lib/sheaf; install -m 600 /dev/null /etc/sheaf.d/more.hcl") // systemd does the first
	s.wantFailure("other", check, "runs as the user sheaf", "more.hcl")
	s.run("other", "chown -R sheaf: /etc/sheaf.d; "+check)

	s.run("server-1", "agent cluster remove other")
	s.run("other", "cp -r /var/lib/sheaf/keys .; "+resetMachine+"; mkdir /var/lib/sheaf; mv keys /var/lib/sheaf")
	s.wantRejection("other", joinClient, "private keys of a server")
	s.want("other", "rm -r /var/lib/sheaf; "+joinClient+" -name former", "former is a client")
	s.wantFailure("other", "grep -r ^User= /etc/systemd/system")
	s.run("other", resetMachine)
	s.run("server-1", "agent cluster remove former")
}

// checkFirewall: a client that accepts no connections took work, and the run then hung in its merge.
func checkFirewall(s *site) {
	remedy := []string{"10.20.0.22:7611", "agent pool join"}
	s.run("other", `nft 'add table ip f; add chain ip f in { type filter hook input priority 0; }
		add rule ip f in tcp dport 7611 reject with tcp reset'`)
	s.want("other", joinClient, remedy...)
	s.want("server-1", "agent node list", remedy...)
	s.want("server-1", `cat > kept.hcl <<'END'
job "kept" {
  count = 6
  shell = "echo ${node.name} > o/${partition.index}"
  output "o" {}
}
END
agent job run -q -o kept kept.hcl; cat kept/outputs/o/*`, strings.Repeat("client-1\n", 6))
}

// checkRemovedClient: a removed client continued to run, and took the only copies of results with it.
func checkRemovedClient(s *site) {
	s.want("client-1", joinClient)
	s.run("server-1", "agent job run -q -name kept -exec -- echo result")
	s.wantFailure("server-1", "agent cluster remove client-1", "cannot move", "results only on client-1: kept\n")
	s.run("server-1", "agent job run -q -name kept -exec -- echo result") // it gets work again
	s.want("server-1", "agent cluster remove -force client-1", "results only on client-1: kept\n")
	s.await("client-1", "systemctl is-active sheaf || echo stopped", "stopped")
	s.want("client-1", joinClient+" -again")
	s.want("client-1", joinClient+" -again", "client-1 is a client")
	s.want("server-1", "agent job results -o back kept; cat back/stdout", "\nresult\n")

	s.want("other", joinClient+" -name next", "next is a client")
	s.run("server-1", "agent cluster remove client-1")
	s.await("client-1", "systemctl is-active sheaf || echo stopped", "stopped")
	s.want("server-1", "agent job results -o moved kept; cat moved/stdout", "\nresult\n")

	s.run("other", "systemctl stop sheaf")
	s.await("server-1", listNodes, "next down")
	s.wantFailure("server-1", "agent cluster remove next", "is down", "results only on next: kept\n")
	s.wantFailure("server-1", "agent node purge next", "results only on node next: kept\n")
	s.want("server-1", "agent node purge -force next", "lost results with node next: kept\n")
}

// checkRepeatedInit: it printed tokens that were no longer valid, and kept the user of a server that now runs tasks.
func checkRepeatedInit(s *site) {
	got := s.want("server-1", `agent cluster revoke CLIENT-TOKEN; sed -i '/role/a client = true' /etc/sheaf.d/cluster.hcl
		agent cluster init; stat -c owner=%U /var/lib/sheaf/keys`,
		s.tokens["SERVER-TOKEN"], "agent cluster token client", "usable drivers: ", "owner=root")
	if strings.Contains(got, "sheaf-client-") {
		s.t.Errorf("got\n%s\nwant no token for clients", got)
	}
}

// TestJoinShowsItsWaits: join was silent while the server, or its own agent, did not respond.
func TestJoinShowsItsWaits(t *testing.T) {
	s := newMemberSite(t, machine{"server-1", "10.20.0.11"}, machine{"client-1", "10.20.0.21"})
	s.noteTokens(s.run("server-1", "agent cluster init"))
	for _, want := range []string{"waiting for the server at 10.20.0.11:7611", "waiting for the agent: "} { // a newcomer, then a member
		s.run("server-1", "systemctl stop sheaf")
		s.want("client-1", joinClient+" > log 2>&1 &")
		s.await("client-1", "cat log", want)
		s.run("server-1", "systemctl start sheaf")
		s.await("client-1", "cat log", "client-1 is a client")
		s.run("client-1", "systemctl stop sheaf")
	}
}
