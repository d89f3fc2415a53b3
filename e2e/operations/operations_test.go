package operations

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/harness"
)

// TestGuide follows the whole guide, starting with empty machines.
func TestGuide(t *testing.T) {
	steps := map[string]step{
		"Servers":                  {after: checkBootstrapped},
		"Clients":                  {after: checkCertificateRequired},
		"A team and its first job": {after: checkRanOnBothClients},
		"Snapshots":                {after: func(s *site) { s.run(desk, "agent namespace apply mistake") }},
		"Restore":                  {after: checkRestored},
		"Add a machine":            {after: func(s *site) { waitServers(s, "server-1", "server-2", "server-3", "server-4") }},
		"Remove a server":          {after: checkServerLeft},
		"Upgrade":                  {before: savePIDs, after: checkRestarted},
		"New certificates":         {before: saveCertificates, after: checkCertificatesReloaded},
		"A new gossip key":         {after: checkOneGossipKey},
		"A new key for secrets":    {after: checkSecretsKeyRotated},
		"A new token":              {after: checkTokenReplaced},
		"A corrupt store":          {before: corruptLog, after: func(s *site) { waitServers(s, "server-2", "server-3", "server-4") }},
		"Lost quorum":              {before: destroyTwoServers, after: checkNothingLost},
		"All servers lost":         {before: destroyAllServers, after: checkRunsRestored},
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
	followGuide(s, guideFile, steps)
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
		s.t.Fatalf("timed out after %s; the last output of\n%s\nwas\n%s", harness.Timeout, command, last)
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

func checkRanOnBothClients(s *site) {
	lines := strings.Split(strings.TrimSpace(s.read(desk+"/root/cluster/hello/outputs/greetings/line")), "\n")
	if len(lines) != 8 || lines[0] != "partition 0" || lines[7] != "partition 7" {
		s.t.Errorf("got %q, want partitions 0 to 7", lines)
	}
	nodes := strings.Fields(s.run(desk, "agent -namespace photos partition list hello -t '{{range .}}{{.node}} {{end}}'"))
	slices.Sort(nodes)
	if nodes = slices.Compact(nodes); len(nodes) != 2 {
		s.t.Errorf("got nodes %v, want both clients", nodes)
	}
	if out, err := s.output(desk, "SHEAF_TOKEN=$(cat ann.token) agent namespace apply theirs"); err == nil {
		s.t.Errorf("a team member created a namespace: %s", out)
	}
}

func checkRestored(s *site) {
	list := s.run(desk, "agent namespace list -q")
	if strings.Contains(list, "mistake") || !strings.Contains(list, "photos") {
		s.t.Errorf("got namespaces %s, want those of the snapshot", list)
	}
}

func checkServerLeft(s *site) {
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

func checkRestarted(s *site) {
	for name, pid := range agentPIDs(s) {
		if previous := s.read("noted/" + name); previous == pid {
			s.t.Errorf("the agent of %s is still process %s", name, previous)
		}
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

func checkOneGossipKey(s *site) {
	waitOutput(s, "agent operator keyring list -t '{{len .keys}} {{(index .keys 0).primary}}'", func(out string) bool {
		return out == "1 5"
	})
}

func checkSecretsKeyRotated(s *site) {
	if strings.Count(s.read("server-3/etc/sheaf.d/secrets.key"), "\n") != 1 {
		s.t.Error("the servers still have the old key")
	}
	s.run(desk, "agent job run hello.hcl -o again")
}

func checkTokenReplaced(s *site) {
	s.run(desk, "SHEAF_TOKEN=$(cat ann.token) agent -namespace photos job list")
	if list := s.run(desk, "agent acl token list -t '{{range .}}{{.name}} {{end}}'"); strings.Count(list, "ann") != 1 {
		s.t.Errorf("got tokens %s, want one for ann", list)
	}
}

// crash kills a machine's agent with SIGKILL.
func crash(s *site, name string) {
	s.t.Helper()
	s.run(name, "kill -KILL $(cat /run/units/sheaf.pid); while systemctl is-active sheaf; do sleep 0.1; done")
}

// corruptLog corrupts a server's log while the server is down.
func corruptLog(s *site) {
	crash(s, "server-4")
	logs, err := filepath.Glob(s.path("server-4/var/lib/sheaf/server/raft/*.db"))
	if err != nil || len(logs) != 1 {
		s.t.Fatalf("got raft logs %v, %v, want one", logs, err)
	}
	f, err := os.OpenFile(logs[0], os.O_RDWR, 0)
	if err != nil {
		s.t.Fatal(err)
	}
	defer f.Close()
	for page := range int64(2) { // both meta pages
		if _, err := f.WriteAt([]byte("damage"), page*4096+40); err != nil {
			s.t.Fatal(err)
		}
	}
	s.run("server-4", "systemctl start sheaf")
	harness.WaitFor(s.t, "server-4 logs the corruption and its remedy", func() bool {
		return strings.Contains(s.read("server-4/run/units/sheaf.log"), "agent operator raft reset -data-dir /var/lib/sheaf")
	})
}

// destroyTwoServers destroys two of three servers with their data.
func destroyTwoServers(s *site) {
	for _, name := range []string{"server-2", "server-4"} {
		crash(s, name)
		s.run(name, "rm -rf /var/lib/sheaf")
	}
	if out, err := s.output(desk, "agent namespace apply impossible -address https://10.20.0.13:7610"); err == nil {
		s.t.Fatalf("a write succeeded without a quorum: %s", out)
	}
}

func checkNothingLost(s *site) {
	waitServers(s, "server-2", "server-3", "server-4")
	if list := s.run(desk, "agent -namespace photos job list -t '{{range .}}{{.id}} {{.status}} {{end}}'"); strings.Count(list,
		" succeeded") != 2 {
		s.t.Errorf("got runs %s, want both succeeded", list)
	}
	s.run(desk, "agent job run hello.hcl -o once-more")
}

// destroyAllServers destroys all servers with their data.
func destroyAllServers(s *site) {
	for _, name := range []string{"server-2", "server-3", "server-4"} {
		crash(s, name)
		s.run(name, "rm -rf /var/lib/sheaf")
	}
}

func checkRunsRestored(s *site) {
	waitServers(s, "server-2", "server-3", "server-4")
	if list := s.run(desk, "agent -namespace photos job list -t '{{range .}}{{.id}} {{.status}} {{end}}'"); strings.Count(list,
		"hello-") == 0 {
		s.t.Errorf("got runs %q, want those of the snapshot", list)
	}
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
