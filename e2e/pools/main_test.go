// Package pools tests stored pools and their launchers, as a user without root and with real Slurm.
package pools

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// nobody is the user and group of launchers.
const nobody = 65534

// TestMain uses a network namespace, because Slurm's daemons listen on all addresses.
func TestMain(m *testing.M) {
	harness.Suite{Root: true, OwnNetwork: true, Tools: []string{"munged", "slurmctld", "slurmd", "sbatch"}}.Main(m)
}

// site is a cluster with ACLs whose only lasting client has no drivers, and the home of a user who runs launchers.
type site struct {
	*harness.Cluster
	agent *harness.Agent
	home  string
	env   []string
}

func startSite(t *testing.T) *site {
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, ACL: true, ClientSettings: "drivers = []"})
	s := &site{Cluster: c, agent: c.Servers[0], home: harness.TempDir(t)}
	if err := os.Chown(s.home, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	s.env = append(s.agent.Env(), "PATH="+filepath.Dir(harness.Binary)+":"+os.Getenv("PATH"), "HOME="+s.home, "TMPDIR="+s.home)
	return s
}

// apply stores a pool whose nodes have one core. settings and node are further HCL.
func (s *site) apply(name, settings, node string) {
	s.T.Helper()
	src := fmt.Sprintf("pool %q {\n idle = \"1s\"\n %s\n node {\n cores = 1\n memory = \"1GiB\"\n %s\n }\n}\n", name, settings, node)
	harness.Command{Env: s.agent.Env(), Stdin: src}.MustRun(s.T, "pool", "apply", "-")
}

func (s *site) launch(pool string) *harness.Process {
	cmd := exec.Command(harness.Binary, "pool", "run", pool)
	cmd.Dir, cmd.Env = s.home, s.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	return harness.StartDaemon(s.T, cmd)
}

// submit submits a job whose tasks take a core each, on nodes of a class.
func (s *site) submit(run, class string, count int, script string) {
	s.Submit(run, fmt.Sprintf(`job %q {
  count = %d
  constraint {
    attribute = "${node.class}"
    value     = %q
  }
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", %q]
    }
    resources { cores = 1 }
  }
}`, run, count, class, script))
}

func (s *site) pool(name string) (p sheaf.PoolStatus) {
	s.agent.RunJSON(&p, "pool", "status", "-json", name)
	return p
}

// waitOutput waits until the output of a command contains want.
func (s *site) waitOutput(want string, args ...string) {
	s.T.Helper()
	var got string
	if !harness.Eventually(harness.Timeout, func() bool { got = s.agent.MustRun(args...); return strings.Contains(got, want) }) {
		s.T.Fatalf("%v: got\n%s\nwant %q", args, got, want)
	}
}

func waitLog(t testing.TB, p *harness.Process, want string) {
	t.Helper()
	harness.WaitFor(t, "the launcher logs "+want, func() bool { return !p.Running() || strings.Contains(p.Log(), want) })
	if !strings.Contains(p.Log(), want) {
		t.Fatalf("got %v, want the launcher to log %q", p.State(), want)
	}
}
