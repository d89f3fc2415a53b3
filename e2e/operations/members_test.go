package operations

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// firstSection builds the cluster of guideFile.
const firstSection = "One command a machine"

var memberToken = regexp.MustCompile(`sheaf-(server|client|region)-[0-9a-f-]{100,}`)

func (s *site) noteTokens(output string) {
	for _, m := range memberToken.FindAllStringSubmatch(output, -1) {
		s.tokens[strings.ToUpper(m[1])+"-TOKEN"] = m[0]
	}
}

func (s *site) fillTokens(commands string) string {
	for placeholder, token := range s.tokens {
		commands = strings.ReplaceAll(commands, placeholder, token)
	}
	return commands
}

// newMemberSite returns machines that have only the binary.
func newMemberSite(t *testing.T, machines ...machine) *site {
	s := newSite(t, machines)
	for _, m := range machines {
		if err := os.Link(harness.Binary, s.path(m.name+"/usr/local/bin/agent")); err != nil {
			t.Fatal(err)
		}
		s.run(m.name, "mkdir -p /run/systemd/system")
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.logs())
		}
		for _, m := range machines {
			_, _ = s.output(m.name, "systemctl stop sheaf; systemctl stop containerd") // not all have both
		}
	})
	return s
}

// want runs commands, and checks that they print some strings.
func (s *site) want(machine, commands string, want ...string) string {
	s.t.Helper()
	got, err := s.output(machine, s.fillTokens(commands))
	if err != nil || slices.ContainsFunc(want, func(w string) bool { return !strings.Contains(got, w) }) {
		s.t.Fatalf("on %s: %s\ngot %v and\n%s\nwant %q", machine, commands, err, got, want)
	}
	return got
}

// wantFailure is want for commands of which the last one fails.
func (s *site) wantFailure(machine, commands string, want ...string) {
	s.t.Helper()
	s.want(machine, commands+" && exit 1", want...)
}

// wantRejection is wantFailure, and checks that the machine's files stay the same. No agent may run there.
func (s *site) wantRejection(machine, command string, want ...string) {
	s.t.Helper()
	const list = "find /etc /var/lib /root /srv -type f -exec cksum {} + | sort; ls /etc /var/lib /usr/local/bin"
	before := s.run(machine, list)
	s.wantFailure(machine, command, want...)
	if got := s.run(machine, list); got != before {
		s.t.Fatalf("on %s: %s\ngot the files\n%s\nwant\n%s", machine, command, got, before)
	}
}

// await repeats commands until they print a string.
func (s *site) await(machine, commands, want string) {
	s.t.Helper()
	var got string
	if !harness.Eventually(harness.Timeout, func() bool {
		got, _ = s.output(machine, "sleep 0.3; "+commands) // each attempt costs several processes
		return strings.Contains(got, want)
	}) {
		s.t.Fatalf("on %s: %s\ngot\n%s\nwant %q", machine, commands, got, want)
	}
}

const (
	secretJob = `cat > secret.hcl <<'END'
job "secret" {
  count = 4
  task "t" {
    driver = "containerd"
    config {
      image = "busybox:1.36"
      args  = ["sh", "-c", "echo -n $WORD | wc -c"]
    }
    secret "word" { env = "WORD" }
  }
}
END
agent job run -q -o secret secret.hcl; cat secret/stdout`
	regionsJob = `cat > both.hcl <<'END'
job "both" {
  shell = "echo ${node.name}"
  multiregion {
    region "eu" { count = 1 }
    region "us" { count = 1 }
  }
}
END
agent job run -q -o both both.hcl; cat both/stdout`
)

// TestMembers follows the manual from five empty machines to the loss of all servers.
func TestMembers(t *testing.T) {
	s := newMemberSite(t, machine{desk, "10.20.0.2"}, machine{"server-1", "10.20.0.11"}, machine{"server-2", "10.20.0.12"},
		machine{"server-3", "10.20.0.13"}, machine{"client-1", "10.20.0.21"}, machine{"client-2", "10.20.0.22"},
		machine{"us-1", "10.20.0.31"}, machine{"other", "10.20.0.41"})
	for _, client := range []string{"client-1", "client-2"} {
		s.run(client, "systemctl start containerd")
	}
	var spent string
	followGuide(s, guideFile, map[string]step{
		firstSection:              {after: func(s *site) { spent = s.tokens["SERVER-TOKEN"]; checkMembersWork(s) }},
		"Members":                 {after: checkJoinsAreRejected},
		"Give a colleague access": {after: checkColleague},
		"Drain a client":          {after: checkSecondRegion},
		"Remove a machine":        {before: checkNoTwin, after: checkRemovals},
		"All servers lost": {before: loseAllMembers, after: func(s *site) {
			s.want("server-1", "agent job results -o before kept; cat before/stdout", "kept\n")
			s.want("server-1", secretJob, "6\n6\n6\n6\n")
			s.want("other", "! echo "+spent+" | agent cluster join 10.20.0.11", "unknown or was revoked")
			s.want("server-1", "mkdir others; agent secret keygen > others/secrets.key; ! agent cluster init -keys others", "differs")
			s.noteTokens(s.run("server-1", "agent cluster token region"))
			s.want("us-1", "systemctl stop sheaf; echo REGION-TOKEN | agent cluster init -region us -federate 10.20.0.11 -client", "")
			recoverFromTheft(s)
		}},
	}, slices.Collect(maps.Keys(repairSteps))...)
}

func checkSecondRegion(s *site) {
	s.noteTokens(s.run("server-1", "agent cluster token region"))
	s.want("us-1", "echo REGION-TOKEN | agent cluster init -region us -federate 10.20.0.11 -client")
	s.want(desk, regionsJob, "\nus-1\n")
}

// runFirstJob connects the reader's machine to the cluster, and runs a job with a secret.
func runFirstJob(s *site) {
	s.run(desk, "mkdir -p .config/sheaf; umask 077; ssh server-1 cat .config/sheaf/cluster > .config/sheaf/cluster")
	s.want(desk, "printf hunter | agent secret put word; "+secretJob, "6\n6\n6\n6\n")
}

func checkMembersWork(s *site) {
	runFirstJob(s)
	s.want(desk, "mkdir project; cd project; echo text > a.txt; agent run -on cluster a.txt -- cat", "text\n")
	s.want("server-1", "agent cluster init -region eu", s.tokens["CLIENT-TOKEN"])
	s.want("server-2", "echo SERVER-TOKEN | agent cluster join 10.20.0.11; agent config check /etc/sheaf.d; stat -c %U /var/lib/sheaf/keys",
		"sheaf\n")
	waitOutput(s, "agent operator raft list-peers -t '{{range .}}{{if .voter}}+{{end}}{{end}}'",
		func(out string) bool { return out == "+++" })

	s.want(desk, `saved=~/.config/sheaf/cluster; cp -p $saved direct
		sed -i 's|^address.*|address = https://10.20.0.12:7610,https://tunnel:7610|' $saved
		agent node list > /dev/null; head -n 1 $saved; mv direct $saved`, "12:7610,https://tunnel:7610\n")

	s.run("server-1", "kill -KILL $(cat /run/units/sheaf.pid)")
	s.run("client-1", "systemctl restart sheaf") // it has joined at the first server
	s.want(desk, "agent run -on cluster a.txt -- cat", "text\n")
	s.run("server-1", "agent cluster init")
}

// checkJoinsAreRejected: none of these machines learns a key, and the audit log has each.
func checkJoinsAreRejected(s *site) {
	token := func(flags string) string { return strings.TrimSpace(s.run(desk, "agent cluster token -q "+flags)) }
	valid, expired, revoked := token("client"), token("client -ttl 1ms"), token("client")
	s.run(desk, "agent cluster revoke "+revoked)
	parts := strings.Split(valid, "-")
	otherSecret := strings.Replace(valid, parts[3], strings.Repeat("0", 32), 1)
	otherCA := strings.Replace(valid, parts[4], strings.Repeat("0", 64), 1)
	rejected := []struct{ token, args, want string }{
		{otherSecret, "10.20.0.11", "unknown or was revoked"},
		{expired, "10.20.0.12", "expired at"},
		{revoked, "10.20.0.13", "unknown or was revoked"},
		{s.tokens["SERVER-TOKEN"], "10.20.0.11", "is used up"},
		{strings.Replace(valid, "client", "server", 1), "10.20.0.12", "admits only a client"},
		{valid, "-name client-1 10.20.0.13", "agent cluster remove client-1"},
		{valid, "-name server-1 10.20.0.11", "agent cluster remove server-1"},
	}
	for _, c := range rejected {
		s.wantRejection("other", fmt.Sprintf("echo %s | agent cluster join %s", c.token, c.args), c.want)
	}
	s.wantRejection("other", fmt.Sprintf("echo %s | agent cluster join 10.20.0.11", otherCA), "its CA is not the expected one")
	s.wantRejection("other", fmt.Sprintf("echo %s | agent cluster join 10.20.0.21", valid), "not for a server")

	audit := "for n in 1 2 3; do ssh server-$n cat /var/lib/sheaf/audit/audit.log; done | grep JOIN | grep 10.20.0.41 | grep -cw 403"
	s.want(desk, audit, fmt.Sprintln(len(rejected)))
	s.run(desk, fmt.Sprintf(`mkdir leaks; agent operator snapshot save leaks/snapshot
		for m in server-1 server-2 server-3 client-1; do ssh $m cat /run/units/sheaf.log /var/lib/sheaf/audit/audit.log; done > leaks/logs
		ssh server-1 'cd /var/lib/sheaf; cat server/raft/*.db' > leaks/raft
		agent operator debug -duration 1s -o bundle.tar.gz; tar -xOf bundle.tar.gz > leaks/bundle
		cat /proc/[0-9]*/cmdline 2> /dev/null | tr '\0' '\n' | grep -aA9 '/agent$' > leaks/arguments
		{ ssh server-1 'cd /var/lib/sheaf/keys; cat *.key; sed -n 2p ca-key.pem'
			sed -n 's/^token = //p' ~/.config/sheaf/cluster; echo %s; } | grep . > secrets
		[ $(wc -l < secrets) = 6 ] && ! { cat leaks/*; zcat -f leaks/snapshot; } | grep -aFf secrets`, parts[3]))
}

func checkColleague(s *site) {
	s.want("other", `mkdir -p .config/sheaf; (umask 077; ssh server-1 cat cluster-for-colleague > .config/sheaf/cluster)
		agent job run -q -o out -exec -- echo hello; cat out/stdout`, "hello\n")
	s.wantFailure("other", "agent cluster token client", "manage-acl")
	s.run("other", "rm .config/sheaf/cluster")
}

// checkNoTwin: `init -keys` on a reinstalled server bootstrapped a second cluster beside the running one.
func checkNoTwin(s *site) {
	const restore = "agent cluster init -region eu -keys keys"
	s.run("server-3", "cp -r /var/lib/sheaf/keys .; "+resetMachine)
	s.wantRejection("server-3", restore, "is still running", "agent cluster remove") // the leader dials it
	s.run("other", "ssh server-3 tar c keys | tar x; ssh server-1 tar c .config/sheaf/cluster | tar x")
	s.wantRejection("other", restore, "the server at https://10.20.0.1", "is still running")
	s.run("other", "rm .config/sheaf/cluster")
	s.run(desk, "agent cluster remove server-3")
	s.noteTokens(s.run(desk, "agent cluster token server"))
	s.want("server-3", joinServer, "server-3 is a server")
}

func checkRemovals(s *site) {
	s.want("client-2", "systemctl restart sheaf; until grep 'is no member' /run/units/sheaf.log; do sleep 0.2; done", "")
	waitOutput(s, `agent node list -t '{{range .}}{{.name}}={{.status}} {{end}}'`, func(out string) bool {
		return strings.Contains(out, "client-2=down")
	})
	s.want(desk, "agent cluster remove server-3", "still knows the CA's key")
	waitOutput(s, "agent operator raft list-peers -t '{{len .}}'", func(out string) bool { return out == "2" })
	s.want("server-3", "while systemctl is-active sheaf; do sleep 0.2; done", "")
	s.want(desk, "agent cluster remove server-2; ! agent cluster remove server-1", "no quorum")
}

func loseAllMembers(s *site) {
	s.run("server-1", `agent job run -q -id kept -exec -- echo kept
		mkdir backup; agent operator snapshot save backup/cluster.snap; cp -r /var/lib/sheaf/keys backup`)
	for _, server := range []string{"server-1", "server-2", "server-3"} {
		s.run(server, "systemctl stop sheaf; rm -r /var/lib/sheaf /etc/sheaf.d")
	}
}

// recoverFromTheft restores with only the key of the secrets, at another address.
func recoverFromTheft(s *site) {
	s.run("server-1", "systemctl stop sheaf")
	s.want("server-2", `mkdir keys; ssh server-1 cat backup/keys/secrets.key > keys/secrets.key
		ssh server-1 cat backup/cluster.snap > cluster.snap
		agent cluster init -region eu -keys keys > /dev/null; agent operator snapshot restore -force cluster.snap
		sed -i "s/^token.*/$(ssh server-1 grep ^token .config/sheaf/cluster)/" ~/.config/sheaf/cluster
		! ssh server-1 cat backup/keys/ca.pem | cmp -s - /var/lib/sheaf/keys/ca.pem`, "")
	s.noteTokens(s.run("server-2", "agent cluster token client"))
	s.want("client-1", "systemctl stop sheaf; echo CLIENT-TOKEN | agent cluster join -again 10.20.0.12", "")
	s.want("server-2", secretJob, "6\n6\n6\n6\n")
}

// shortLived is a configuration that init and join keep.
const shortLived = `mkdir /etc/sheaf.d; cat > /etc/sheaf.d/cluster.hcl <<END
name      = "$(hostname)"
bind      = "%s"
advertise = "%[1]s"
data_dir  = "/var/lib/sheaf"
cluster {
  role                 = "%s"
  certificate_lifetime = "12s"
}
END
`

// TestRenewal also kills init and join at ever later moments, until they succeed.
func TestRenewal(t *testing.T) {
	s := newMemberSite(t, machine{"server-1", "10.20.0.11"}, machine{"client-1", "10.20.0.21"})
	const killed = `mv /run/systemd /run/later
		for ms in $(seq 10 3 3000); do ! echo CLIENT-TOKEN | timeout -s KILL ${ms}e-3 agent cluster %s 2> /dev/null || break; done
		mv /run/later /run/systemd; echo CLIENT-TOKEN | agent cluster %[1]s`
	s.noteTokens(s.run("server-1", fmt.Sprintf(shortLived, "10.20.0.11", "server")+fmt.Sprintf(killed, "init")))
	s.want("client-1", fmt.Sprintf(shortLived, "10.20.0.21", "client")+fmt.Sprintf(killed, "join 10.20.0.11"), "")
	s.want("server-1", "agent cluster status -t '{{range .tokens}}{{.role}}={{.used}} {{end}}'", "client=1")

	s.want("server-1", `agent job run -q -o long -exec -- sh -c 'sleep 14; echo attempt $SHEAF_ATTEMPT'; cat long/stdout`, "attempt 1\n")
	for _, m := range []string{"client-1", "server-1"} {
		s.run(m, "systemctl stop sheaf")
	}
	s.run("client-1", "sleep 13; systemctl start sheaf")
	s.want("server-1", "agent cluster init > /dev/null; agent job run -q -o after -exec -- echo back; cat after/stdout", "back\n")

	s.want("server-1", `systemctl stop sheaf; rm -r /var/lib/sheaf/server; systemctl start sheaf
		until grep 'only joins an existing cluster' /run/units/sheaf.log; do sleep 0.2; done`, "")
}
