package upgrade

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

const nobody = 65534

// member is a user's account on a machine of its own.
type member struct {
	t       *testing.T
	machine *harness.Machine
	home    string
	agent   *harness.Process
}

func newMember(t *testing.T, network *harness.Network, name, binary string) *member {
	t.Helper()
	m := &member{t: t, machine: network.NewMachine(name), home: harness.TempDir(t)}
	if err := os.Chown(m.home, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	m.install(binary)
	return m
}

func (m *member) install(binary string) {
	m.t.Helper()
	harness.Command{Binary: "install"}.MustRun(m.t, binary, filepath.Join(m.home, "agent"))
}

func (m *member) command(line string) *exec.Cmd {
	cmd := m.machine.Command("setpriv", fmt.Sprint("--reuid=", nobody), fmt.Sprint("--regid=", nobody), "--clear-groups",
		"bash", "-ec", line)
	cmd.Dir, cmd.Env = m.home, []string{"HOME=" + m.home, "TMPDIR=" + m.home, "PATH=" + m.home + ":/usr/bin:/bin"}
	return cmd
}

// run runs a command that must succeed, and returns its stdout.
func (m *member) run(line string) string {
	m.t.Helper()
	var stderr strings.Builder
	cmd := m.command(line)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		m.t.Fatalf("%s: got %v, want success\n%s%s", line, err, out, &stderr)
	}
	return string(out)
}

// start starts the agent with a command, and waits until it is ready.
func (m *member) start(line string) {
	m.t.Helper()
	m.agent = harness.StartDaemon(m.t, m.command("exec "+line))
	if _, err := harness.Call(m.agent.WaitReady); err != nil {
		m.t.Fatalf("%s: %v", line, err)
	}
}

// stopAndUpgradeMembers stops the agents of all members, and starts them with this version, in order.
func stopAndUpgradeMembers(members ...*member) {
	for _, m := range slices.Backward(members) {
		if err := m.agent.Stop(); err != nil {
			m.t.Fatal(err)
		}
	}
	for _, m := range members {
		m.install(harness.Binary)
		m.start("agent start -config ~/.config/sheaf/agent.d")
	}
}

// TestMembersStayMembers: machines keep their certificates through an upgrade, and a token of the release admits a machine of this version.
func TestMembersStayMembers(t *testing.T) {
	eachReleaseSince(t, level.Members, func(t *testing.T, from *release) {
		network := harness.NewNetwork(t, netip.MustParsePrefix("10.77.0.0/24"))
		server, old := newMember(t, network, "server", from.agent), newMember(t, network, "old", from.agent)
		server.start("agent cluster init -foreground -name server")
		harness.WaitFor(t, "init has saved its token", func() bool { return server.command("agent cluster status").Run() == nil })
		token := regexp.MustCompile(`sheaf-client-\S+`).FindString(server.run("agent cluster token client"))
		join := func(m *member, name string) {
			m.start(fmt.Sprintf("agent cluster join %s -foreground -name %s <<<%s", server.machine.Address, name, token))
		}
		runOn := func(id, name string) {
			t.Helper()
			harness.WriteFile(t, filepath.Join(server.home, "job.hcl"), fmt.Sprintf(
				"job \"where\" {\nshell = \"echo $SHEAF_NODE_NAME\"\nconstraint {\nattribute = \"${node.name}\"\nvalue = %q\n}\n}\n", name))
			harness.WaitFor(t, name+" takes tasks", func() bool { return server.command("agent job plan job.hcl").Run() == nil })
			got := server.run(fmt.Sprintf("agent job run -q -id %s -o %[1]s job.hcl >/dev/null; cat %[1]s/stdout", id))
			if got != name+"\n" {
				t.Fatalf("%s: got a task on %q, want one on %s", id, got, name)
			}
		}
		join(old, "old")
		runOn("before", "old")

		stopAndUpgradeMembers(server, old)
		runOn("after", "old")
		join(newMember(t, network, "new", harness.Binary), "new")
		runOn("joined", "new")
		if got := server.run("agent job results -q -o kept before >/dev/null; cat kept/stdout"); got != "old\n" {
			t.Errorf("got the result %q of the release's run, want that of old", got)
		}
		status := strings.Fields(server.run("agent cluster status"))
		for _, name := range []string{"server", "old", "new"} {
			if !slices.Contains(status, name) {
				t.Errorf("got the status %q, want the member %s", status, name)
			}
		}
	})
}
