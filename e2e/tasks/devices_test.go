package tasks

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// cdiSpec describes two harmless devices. Their containers see the directory %s.
const cdiSpec = `cdiVersion: "0.6.0"
kind: example.com/card
annotations: {model: Example 100, memory: 1GiB}
containerEdits: {mounts: [{hostPath: %s, containerPath: /shared, options: [bind, rw]}]}
devices:
- {name: "0", containerEdits: {env: [CARD=0], deviceNodes: [{path: /dev/card, hostPath: /dev/null}]}}
- {name: "1", containerEdits: {env: [CARD=1], deviceNodes: [{path: /dev/card, hostPath: /dev/zero}]}}
`

// TestDevices: a container keeps its device when the agent is killed, so that other tasks get the other one. A device that
// vanishes takes no new work until it returns.
func TestDevices(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	shared, file := filepath.Join(dir, "shared"), filepath.Join(dir, "cdi", "example.yaml")
	for _, d := range []string{shared, filepath.Dir(file)} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	write(t, file, fmt.Sprintf(cdiSpec, shared))
	a := jobtest.StartCombined(t, `drivers = ["containerd"]`, fmt.Sprintf("device_dirs = [%q]", filepath.Dir(file)))
	image := jobtest.ImageArchive(t, containerdtest.Busybox(t))
	run := func(name string, count int) {
		t.Helper()
		a.MustRun("job", "run", "-detach", "-id", name, jobspec(t, fmt.Sprintf(`
job %q {
  count = %d
  task "t" {
    driver = "containerd"
    config {
      image = "docker-archive:%s"
      args  = ["sh", "-c", "test -c /dev/card && echo $CARD && echo $CARD > /shared/%s && until test -e /shared/open-%s; `+
			`do sleep 0.05; done"]
    }
    resources {
      device "example.com/card" {
        memory = "1GiB"
        model  = "example"
      }
    }
  }
}`, name, count, image, name, name)))
	}
	card := func(name string) string {
		b, _ := os.ReadFile(filepath.Join(shared, name))
		return strings.TrimSpace(string(b))
	}
	done := func(s sheaf.RunSummary) bool { return s.Status == sheaf.RunSucceeded }

	run("first", 1)
	harness.WaitFor(t, "a task has a card", func() bool { return card("first") != "" })
	harness.WaitFor(t, "the checkpoint has the card", func() bool { return savedDevices(a) == "example.com/card="+card("first") })
	a.Kill()
	a.Start()
	write(t, filepath.Join(shared, "open-second"), "")
	run("second", 4)
	a.WaitRun("second", "it has used the other card", done)
	for i := range 4 {
		if got := a.MustRun("job", "logs", fmt.Sprint("second/", i)); !strings.HasSuffix(strings.TrimSpace(got),
			fmt.Sprint(1-int(card("first")[0]-'0'))) {
			t.Errorf("partition %d: got %q, want another card than %s", i, got, card("first"))
		}
	}

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the cards are gone", func() bool {
		var nodes []sheaf.Node
		a.RunJSON(&nodes, "node", "list", "-json")
		return len(nodes[0].Devices()) == 0
	})
	run("third", 1)
	if got := a.MustRun("job", "explain", "third"); !strings.Contains(got,
		`needs 1 example.com/card of model "example" with 1GiB, the node has none`) {
		t.Errorf("got %s, want the missing device as the reason", got)
	}
	write(t, filepath.Join(shared, "open-first"), "")
	a.WaitRun("first", "its task has finished", done)
	write(t, file, fmt.Sprintf(cdiSpec, shared))
	write(t, filepath.Join(shared, "open-third"), "")
	a.WaitRun("third", "the cards have returned", done)
}

// savedDevices returns the devices of the only execution in the agent's checkpoint.
func savedDevices(a *harness.Agent) string {
	if list := a.SavedExecutions(); len(list) == 1 {
		return strings.Join(list[0].Devices, " ")
	}
	return ""
}
