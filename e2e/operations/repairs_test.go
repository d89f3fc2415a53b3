package operations

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

const listVoters = "agent operator raft list-peers -t '{{range .}}{{if .voter}}+{{end}}{{end}}'"

// repairSteps has the sections of guideFile that TestMembers leaves to TestRepairs.
var repairSteps = map[string]step{
	"Snapshots": {after: func(s *site) { s.run(desk, "agent namespace apply unwanted") }},
	"Restore":   {after: func(s *site) { s.wantFailure(desk, "agent namespace list -q | grep unwanted") }},
	"A new gossip key": {before: func(s *site) { s.run("client-2", "systemctl stop sheaf") }, after: func(s *site) {
		s.run("client-2", "systemctl start sheaf")
		s.await(desk, "agent operator keyring list -t '{{len .keys}} key on {{(index .keys 0).primary}}'", "1 key on 5")
	}},
	"A new key for secrets": {before: func(s *site) { s.run("server-3", "cp /var/lib/sheaf/keys/secrets.key old") }, after: func(s *site) {
		s.wantFailure("server-3", "grep -Ff old /var/lib/sheaf/keys/secrets.key")
		s.want(desk, secretJob, "6\n6\n6\n6\n")
	}},
	"A corrupt store": {before: corruptLog, after: func(s *site) { waitServers(s, "server-1", "server-2", "server-3") }},
	"Lost quorum":     {before: destroyTwoServers, after: replaceTwoServers},
}

func TestRepairs(t *testing.T) {
	s := newMemberSite(t, machine{desk, "10.20.0.2"}, machine{"server-1", "10.20.0.11"}, machine{"server-2", "10.20.0.12"},
		machine{"server-3", "10.20.0.13"}, machine{"client-1", "10.20.0.21"}, machine{"client-2", "10.20.0.22"})
	s.run("client-1", "systemctl start containerd")
	for _, server := range []string{"server-1", "server-3"} { // the machines have no PAM of their own
		s.write(server+"/etc/pam.d/runuser", "auth sufficient pam_rootok.so\nsession required pam_permit.so\n")
	}
	followSections(s, guideFile, map[string]step{firstSection: {after: runFirstJob}})
	s.await(desk, listVoters, "+++")
	followSections(s, guideFile, repairSteps)
}

// corruptLog corrupts a server's log while the server is down.
func corruptLog(s *site) {
	crash(s, "server-3")
	logs, err := filepath.Glob(s.path("server-3/var/lib/sheaf/server/raft/*.db"))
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
	s.run("server-3", "systemctl start sheaf")
	harness.WaitFor(s.t, "server-3 logs the corruption and its remedy", func() bool {
		return strings.Contains(s.read("server-3/run/units/sheaf.log"), "agent operator raft reset -data-dir /var/lib/sheaf")
	})
}

// destroyTwoServers destroys two of three servers with their data.
func destroyTwoServers(s *site) {
	for _, name := range []string{"server-2", "server-3"} {
		crash(s, name)
		s.run(name, "rm -r /var/lib/sheaf /etc/sheaf.d")
	}
	s.wantFailure(desk, "agent namespace apply impossible")
}

func replaceTwoServers(s *site) {
	// Gossip may still call a lost server alive, which then gets a seat without a vote.
	s.await(desk, "echo \"[$("+listVoters+")]\"", "[+]")
	s.noteTokens(s.run(desk, "agent cluster remove server-2; agent cluster remove server-3; agent cluster token server"))
	s.want("server-2", joinServer)
	s.want("server-3", joinServer)
	waitServers(s, "server-1", "server-2", "server-3")
	s.want(desk, "agent job list -t '{{range .}}{{.status}} {{end}}'", "succeeded succeeded")
	s.want(desk, secretJob, "6\n6\n6\n6\n")
}
