package operations

import (
	"crypto/tls"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// ownCARegionWaits are the waits of the section Regions, which TestRegionsWithOwnCAs follows.
var ownCARegionWaits = map[string]string{
	"agent acl token create -global": `until [ "$(agent region list -t '{{range .}}{{.reachable}} {{end}}')" = "true true " ]
		do sleep 1; done`,
}

// TestOwnCA follows its page from empty machines, and then each row of the page's table.
func TestOwnCA(t *testing.T) {
	steps := map[string]step{
		"Servers": {after: checkBootstrapped,
			waits: map[string]string{"agent acl bootstrap": "until curl -sf --cacert ca.pem $SHEAF_ADDR/readyz; do sleep 1; done"}},
		"Clients": {after: checkCertificateRequired,
			waits: map[string]string{"agent node list": `until [ "$(agent node list -q | wc -l)" = 2 ]; do sleep 1; done`}},
		"New certificates": {before: saveCertificates, after: checkCertificatesReloaded},
	}
	s := newSite(t, []machine{
		{desk, "10.20.0.2"}, {"server-1", "10.20.0.11"}, {"server-2", "10.20.0.12"}, {"server-3", "10.20.0.13"}, {"server-4", "10.20.0.14"},
		{"client-1", "10.20.0.21"}, {"client-2", "10.20.0.22"},
	})
	checkout(s)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.logs())
		}
	})
	followGuide(s, ownCAFile, steps, "Regions")
	s.want(desk, "printf hunter | agent secret put word; "+secretJob, "6\n6\n6\n6\n")
	replaceServer(s)
	rebuildServers(s)
	stopAll(s)
}

// checkout puts the output of `make build` on the reader's machine.
func checkout(s *site) {
	s.t.Helper()
	for to, from := range map[string]string{
		"bin/agent": harness.Binary, "packaging/sheaf.service": "../../packaging/sheaf.service",
	} {
		b, err := os.ReadFile(from)
		if err != nil {
			s.t.Fatal(err)
		}
		s.write(desk+"/root/sheaf/"+to, string(b))
		if err := os.Chmod(s.path(desk+"/root/sheaf/"+to), 0o755); err != nil {
			s.t.Fatal(err)
		}
	}
}

// waitOutput repeats a command on the reader's machine until its output satisfies cond.
func waitOutput(s *site, command string, cond func(out string) bool) {
	s.t.Helper()
	last := ""
	if !harness.Eventually(harness.Timeout, func() bool {
		out, err := s.output(desk, command)
		last = fmt.Sprint(out, err)
		return err == nil && cond(strings.TrimSpace(out))
	}) {
		inconclusive.Fatalf(s.t, "timed out after %s; the last output of\n%s\nwas\n%s", harness.Timeout, command, last)
	}
}

// waitServers waits until the cluster has exactly these servers, all alive, and each considers itself a server.
func waitServers(s *site, names ...string) {
	s.t.Helper()
	waitOutput(s, "agent operator raft list-peers -t '{{range .}}{{.id}} {{.name}} {{.alive}}\n{{end}}' | sort -k 2",
		func(out string) bool {
			want := ""
			for _, name := range names {
				id, err := os.ReadFile(s.path(name + "/var/lib/sheaf/server/id"))
				if err != nil {
					return false // it has only just started
				}
				want += strings.TrimSpace(string(id)) + " " + name + " true\n"
			}
			return out+"\n" == want
		})
}

func checkBootstrapped(s *site) {
	waitServers(s, "server-1", "server-2", "server-3")
	waitOutput(s, "agent operator raft list-peers -t '{{range .}}{{.voter}} {{end}}'", func(out string) bool {
		return out == "true true true"
	})
	if out, err := s.output(desk, "agent acl bootstrap"); err == nil {
		s.t.Errorf("bootstrapped the ACL system twice: %s", out)
	}
	if out, err := s.output(desk, "HOME=/nowhere agent node list"); err == nil {
		s.t.Errorf("listed nodes without a token: %s", out)
	}
}

// checkCertificateRequired: on servers and clients, RPC accepts only certificates of the CA.
func checkCertificateRequired(s *site) {
	for _, address := range []string{"10.20.0.11:7611", "10.20.0.21:7611"} {
		conn, err := s.dial(address)
		if err != nil {
			s.t.Fatal(err)
		}
		anonymous := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
		_ = anonymous.SetDeadline(time.Now().Add(harness.Timeout))
		// TLS 1.3 reports a missing certificate only on the first read.
		if err = anonymous.Handshake(); err == nil {
			_, err = anonymous.Read(make([]byte, 1))
		}
		conn.Close()
		if err == nil || !strings.Contains(err.Error(), "certificate required") {
			s.t.Errorf("%s answers who shows no certificate: %v", address, err)
		}
	}
	if out, err := s.output(desk, "SHEAF_CACERT= agent node list"); err == nil || !strings.Contains(out, "certificate") {
		s.t.Errorf("HTTPS without the CA: got %v %s, want a certificate error", err, out)
	}
}

func replaceServer(s *site) {
	s.run(desk, `sed -i 's/server-1 10.20.0.11/server-4 10.20.0.14/' machines
		./provision server server-4 10.20.0.14
		scp -q /usr/local/bin/agent root@server-4:/usr/local/bin/agent
		scp -q sheaf.service root@server-4:/etc/systemd/system/
		export SHEAF_ADDR=https://10.20.0.12:7610`)
	s.run("server-4", "systemctl daemon-reload; systemctl enable --now sheaf")
	s.await(desk, listVoters, "++++")
	s.run(desk, "agent server leave -address https://10.20.0.11:7610")
	waitServers(s, "server-2", "server-3", "server-4")
	harness.WaitFor(s.t, "the agent of server-1 has ended", func() bool {
		_, err := s.output("server-1", "systemctl is-active sheaf")
		return err != nil
	})
}

// agentPIDs returns the machines that run an agent at the moment, by name, with its process.
func agentPIDs(s *site) map[string]string {
	s.t.Helper()
	pids := map[string]string{}
	for line := range strings.Lines(s.read(desk + "/root/cluster/machines")) {
		name := strings.Fields(line)[1]
		pids[name] = strings.TrimSpace(s.run(name, "systemctl is-active sheaf && cat /run/units/sheaf.pid"))
	}
	return pids
}

// saveNote saves a value for the second half of a step.
func (s *site) saveNote(name, content string) { s.write("noted/"+name, content) }

func savePIDs(s *site) {
	for name, pid := range agentPIDs(s) {
		s.saveNote(name, pid)
	}
}

// certificateSerial returns the serial number of the certificate on a machine's API port.
func certificateSerial(s *site, address string) string {
	s.t.Helper()
	conn, err := s.dial(address + ":7610")
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	c := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	_ = c.SetDeadline(time.Now().Add(harness.Timeout))
	if err := c.Handshake(); err != nil {
		s.t.Fatal(err)
	}
	return c.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

func saveCertificates(s *site) {
	for _, a := range []string{"10.20.0.12", "10.20.0.21"} {
		s.saveNote(a, certificateSerial(s, a))
	}
	savePIDs(s)
}

func checkCertificatesReloaded(s *site) {
	for _, a := range []string{"10.20.0.12", "10.20.0.21"} {
		harness.WaitFor(s.t, a+" shows its new certificate", func() bool { return certificateSerial(s, a) != s.read("noted/"+a) })
	}
	for name, pid := range agentPIDs(s) {
		if previous := s.read("noted/" + name); previous != pid {
			s.t.Errorf("the agent of %s was restarted: process %s, now %s", name, previous, pid)
		}
	}
}

// crash kills a machine's agent with SIGKILL.
func crash(s *site, name string) {
	s.t.Helper()
	s.run(name, "kill -KILL $(cat /run/units/sheaf.pid); while systemctl is-active sheaf; do sleep 0.1; done")
}

// rebuildServers destroys all servers with their data, and restores a snapshot.
func rebuildServers(s *site) {
	s.run(desk, "agent operator snapshot save backup.snap")
	servers, clients := []string{"server-2", "server-3", "server-4"}, []string{"client-1", "client-2"}
	for _, name := range slices.Concat(clients, servers) {
		s.run(name, "systemctl stop sheaf; mv /var/lib/sheaf /var/lib/sheaf.lost; sed -i s/0.11:/0.14:/ /etc/sheaf.d/cluster.hcl")
	}
	for _, name := range servers {
		s.run(name, "systemctl start sheaf")
	}
	s.run(desk, `until curl -sf --cacert ca.pem $SHEAF_ADDR/readyz; do sleep 1; done
		SHEAF_TOKEN=$(HOME=/nowhere agent acl bootstrap -q) agent operator snapshot restore -force backup.snap`)
	for _, name := range clients {
		s.run(name, "systemctl start sheaf")
	}
	waitServers(s, servers...)
	s.want(desk, "agent job list", "secret-")
}

// stopAll stops every agent, and checks that none leaves a process behind.
func stopAll(s *site) {
	for name := range agentPIDs(s) {
		s.run(name, "systemctl stop sheaf")
	}
	left := ""
	if !harness.Eventually(harness.Timeout, func() (gone bool) {
		var err error
		left, err = s.output(desk, "grep -alz '^/usr/local/bin/agent$' /proc/[0-9]*/cmdline")
		return err != nil
	}) {
		s.t.Errorf("agents that were stopped left processes:\n%s", left)
	}
}
