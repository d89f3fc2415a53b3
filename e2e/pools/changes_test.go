package pools

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// imageLauncher is localLauncher for clients whose tasks inherit $IMAGE. The image "typo" stays queued, and a client that is killed counts
// as out of memory.
func imageLauncher(image string) string {
	return strings.NewReplacer(
		"    token=", `    export IMAGE=`+image+` AWS_SECRET_ACCESS_KEY=hidden LAUNCH=$SHEAF_LAUNCH
    [ $IMAGE != typo ] || { echo $SHEAF_LAUNCH queued ErrImagePull > $SHEAF_LAUNCH.state; exit; }
    printf 'client {\nexec { inherit_env = true }\n}\n' > env.hcl
    token=`,
		"agent pool join", `sh -c 'export CLIENT=$$; exec "$@"' - agent pool join -config env.hcl`,
		"state=failed", `state="failed OOMKilled"`,
		`cancel = "true"`, `cancel = "rm $SHEAF_LAUNCH.state"`,
	).Replace(localLauncher)
}

// applyImage stores a pool of one node with two cores, which does not leave by itself.
func (s *site) applyImage(t *testing.T, image string) {
	file := filepath.Join(s.home, "pool.hcl")
	harness.WriteFile(t, file, "pool \"p\" {\nmax = 1\nidle = \"1h\"\nnode {\ncores = 2\nmemory = \"2GiB\"\nclass = \"spot\"\n}\n"+
		imageLauncher(image)+"\n}\n")
	s.agent.MustRun("pool", "apply", file)
}

// retireAll changes the pool, so that its nodes leave.
func (s *site) retireAll(t *testing.T) {
	s.applyImage(t, "typo")
	harness.WaitFor(t, "the clients have exited", func() bool {
		return exec.Command("sh", "-c", `! grep -q running "$0"/*.state`, s.home).Run() == nil
	})
}

// TestChangedPool: after `pool apply`, a queued launch stayed for ever, and an idle node ran new runs in the old image.
func TestChangedPool(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	s.applyImage(t, "typo")
	s.launch("p")
	s.submit("first", "spot", 1, `test "$IMAGE,$AWS_SECRET_ACCESS_KEY,$SHEAF_LAUNCH" = one,,`)
	s.waitOutput("ErrImagePull", "job", "explain", "first")
	s.waitOutput("ErrImagePull", "pool", "status", "p")
	s.applyImage(t, "one")
	s.WaitSuccess("first")

	node := s.pool("p").Nodes[0]
	s.applyImage(t, "one")
	s.submit("same", "spot", 1, "test $LAUNCH = "+node.Launch)
	s.WaitSuccess("same")

	s.applyImage(t, "two")
	s.submit("second", "spot", 1, "echo $IMAGE >> "+s.home+"/images")
	s.WaitSuccess("second")
	if got := harness.ReadFile(t, s.home, "images"); got != "two\n" {
		t.Errorf("got attempts in %q, want one in the new image", got)
	}
	s.retireAll(t)
}

// TestOversizedItem: one item killed node after node, with its neighbours.
func TestOversizedItem(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	s.applyImage(t, "one")
	s.launch("p")
	cmd := exec.Command(harness.Binary, "run", "-on", "cluster", "-sweep", "n=1..4", "--",
		"if [ {n} = 2 ]; then echo >> "+s.home+"/kills; kill -KILL $CLIENT; fi; sleep 1; echo finished {n}")
	cmd.Dir, cmd.Env = harness.TempDir(t), s.env
	out, _ := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != 3 || strings.Count(string(out), "\nfinished") < 2 ||
		!strings.Contains(string(out), "1 of 4 failed") || !strings.Contains(string(out), "out of memory") {
		t.Errorf("got %v and\n%s\nwant only item 2 to fail, for its memory", cmd.ProcessState, out)
	}
	if got := len(harness.ReadFile(t, s.home, "kills")); got != 2 {
		t.Errorf("got %d killed nodes, want 2", got)
	}
	s.retireAll(t)
}
