package pools

import (
	"context"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// localLauncher starts clients as processes, and keeps the state of each in a file.
const localLauncher = `launcher "command" {
  start = <<-EOF
    test -z "$SHEAF_TOKEN"
    token=$(cat)
    printf %s "$SHEAF_JOIN_CONFIG" > $SHEAF_LAUNCH.hcl
    echo $SHEAF_LAUNCH running > $SHEAF_LAUNCH.state
    (
      echo "$token" | agent pool join -token-file - -config $SHEAF_LAUNCH.hcl $SHEAF_JOIN_ARGS && state=done || state=failed
      echo $SHEAF_LAUNCH $state > $SHEAF_LAUNCH.new && mv $SHEAF_LAUNCH.new $SHEAF_LAUNCH.state
    ) &
  EOF
  list   = "find . -maxdepth 1 -name '*.state' -exec cat {} +"
  cancel = "true"
}`

func TestCommandLauncher(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	s.apply("spot", "max = 2\n"+localLauncher, `class = "spot"`)
	gate := filepath.Join(s.home, "gate")
	s.submit("work", "spot", 8, "until [ -e "+gate+" ]; do sleep 0.05; done")
	s.submit("misfit", "other", 1, "true")

	s.waitOutput("no launcher is running: start `agent pool run spot`", "job", "explain", "work")
	s.waitOutput("pool spot starts no nodes for it: the template does not suit it: node.class is", "job", "explain", "misfit")
	s.waitOutput("run misfit: the template does not suit it", "pool", "status", "spot")
	if p := s.pool("spot"); p.Desired != 2 || p.Needed != 8 {
		t.Errorf("got %d desired and %d needed nodes, want 2 and 8", p.Desired, p.Needed)
	}
	if got, want := s.metrics(), `sheaf_pool_desired_nodes{pool="spot"} 2`; !strings.Contains(got, want) {
		t.Errorf("got metrics\n%s\nwant %s", got, want)
	}
	s.checkReader()

	launcher := s.launch("spot")
	s.waitOutput("it has reached its max of 2 nodes", "pool", "list")
	launcher.Kill() // cancels nothing
	harness.WriteFile(t, gate, "")
	s.WaitSuccess("work")
	harness.WaitFor(t, "the pool is back at zero", func() bool { p := s.pool("spot"); return len(p.Nodes) == 0 && p.Desired == 0 })
	if launches, _ := filepath.Glob(filepath.Join(s.home, "*.state")); len(launches) != 2 {
		t.Errorf("got launches %v, want 2", launches)
	}

	// The template promises a class that the configuration does not give the nodes.
	s.apply("spot", "max = 1\n"+strings.Replace(localLauncher, "{", "{\nconfig = \"client {}\"", 1), `class = "other"`)
	launcher = s.launch("spot")
	waitLog(t, launcher, "differs from the template: has no node.class")
	s.agent.MustRun("pool", "delete", "spot")
	waitLog(t, launcher, `there is no pool "spot"`)
}

// TestRunStartsPoolFromZero: no node has the driver until the run exists.
func TestRunStartsPoolFromZero(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	s.apply("spot", "max = 1\n"+localLauncher, "")
	launcher := s.launch("spot")
	cmd := exec.Command(harness.Binary, "run", "-on", "cluster", "-sweep", "n=7,8", "--", "sleep 0.3; echo got {n} in slot {%}")
	cmd.Dir, cmd.Env = harness.TempDir(t), s.env
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "got 7 in slot 1\ngot 8 in slot 1\n") {
		t.Errorf("got %v and\n%s\nwant the output of tasks that ran on the one core of the template", err, out)
	}
	launcher.Kill()
	harness.WaitFor(t, "the client has exited", func() bool {
		states, _ := filepath.Glob(filepath.Join(s.home, "*.state"))
		return len(states) > 0 && !strings.Contains(harness.ReadFile(t, states[0]), "running")
	})
}

// TestRevokedToken: a launcher replaces a token of its own, and rejects one from a file.
func TestRevokedToken(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	s.apply("spot", "max = 1\n"+localLauncher, `class = "spot"`)
	file := filepath.Join(s.home, "token")
	harness.WriteFile(t, file, s.agent.MustRun("pool", "token", "spot"))
	launcher := s.launch("spot")
	waitLog(t, launcher, "supplying pool")
	for id := range strings.FieldsSeq(s.agent.MustRun("pool", "tokens", "-q")) {
		s.agent.MustRun("pool", "revoke", id)
	}
	s.submit("work", "spot", 1, "true")
	harness.WaitFor(t, "the launch has an outcome", func() bool {
		return strings.Contains(launcher.Log(), "failed") || strings.Contains(launcher.Log(), "joined")
	})
	if got := launcher.Log(); strings.Contains(got, "failed") {
		t.Fatalf("got\n%s\nwant no failed launch", got)
	}
	s.WaitSuccess("work")
	launcher.Kill()

	cmd := exec.Command(harness.Binary, "pool", "run", "spot", "-token-file", file)
	cmd.Env = s.env
	waitLog(t, harness.StartDaemon(t, cmd), "was revoked or has expired: write a new one there")
	harness.WaitFor(t, "the client has exited", func() bool {
		states, _ := filepath.Glob(filepath.Join(s.home, "*.state"))
		return len(states) > 0 && !strings.Contains(harness.ReadFile(t, states[0]), "running")
	})
}

func (s *site) metrics() string {
	req, _ := http.NewRequestWithContext(s.T.Context(), http.MethodGet, s.agent.Address+"/v1/metrics", nil)
	req.Header.Set("X-Sheaf-Token", s.Token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		s.T.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

// checkReader checks that permissions for nodes neither reveal runs nor let their holder write the launcher's scripts.
func (s *site) checkReader() {
	harness.Command{Env: s.agent.Env(), Stdin: `node { policy = "write" }`}.MustRun(s.T, "acl", "policy", "apply", "nodes", "-")
	var token api.NewToken
	s.agent.RunJSON(&token, "acl", "token", "create", "-json", "-policy", "nodes")
	client := s.agent.NewClient(api.Config{Token: token.Secret})
	p, err := harness.Call(func(ctx context.Context) (sheaf.PoolStatus, error) { return client.Pool(ctx, "spot") })
	if err != nil || len(p.Excluded) > 0 {
		s.T.Errorf("got excluded runs %v (%v), want none", p.Excluded, err)
	}
	if err := client.PutPool(s.T.Context(), p.Pool); sheaf.ClassOf(err) != sheaf.Denied {
		s.T.Errorf("got %v, want the pool to be denied", err)
	}
}
