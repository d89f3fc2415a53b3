package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/client/checkpoint"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/sheaf"
)

// specification describes two harmless devices. Their containers see the directory %s.
const specification = `cdiVersion: "0.6.0"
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
	dir := t.TempDir()
	shared, file := filepath.Join(dir, "shared"), filepath.Join(dir, "cdi", "example.yaml")
	for _, d := range []string{shared, filepath.Dir(file)} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	write(t, file, fmt.Sprintf(specification, shared))
	a := startClient(t, `"containerd"`, fmt.Sprintf("device_dirs = [%q]", filepath.Dir(file)))
	image := containerdtest.DockerArchive(t, containerdtest.Busybox(t))
	run := func(name string, count int) {
		t.Helper()
		a.ok("job", "run", "-detach", "-id", name, jobspec(t, fmt.Sprintf(`
job %q {
  count = %d
  task "t" {
    driver = "containerd"
    config {
      image = "docker-archive:%s"
      args  = ["sh", "-c", "test -c /dev/card && echo $CARD && echo $CARD > /shared/%s && until test -e /shared/open-%s; do sleep 0.05; done"]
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
	await(t, "a task has a card", func() bool { return card("first") != "" })
	await(t, "the agent has written down which", func() bool { return savedDevices(t, a) == "example.com/card="+card("first") })
	a.kill()
	a.start()
	write(t, filepath.Join(shared, "open-second"), "")
	run("second", 4)
	a.until("second", "it has used the other card", done)
	for i := range 4 {
		if got := a.ok("job", "logs", fmt.Sprint("second/", i)); !strings.HasSuffix(strings.TrimSpace(got),
			fmt.Sprint(1-int(card("first")[0]-'0'))) {
			t.Errorf("partition %d printed %q, and card %s is in use", i, got, card("first"))
		}
	}

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	await(t, "the cards are gone", func() bool { return !strings.Contains(a.ok("node", "list", "-json"), "example.com/card") })
	run("third", 1)
	if got := a.ok("job", "explain", "third"); !strings.Contains(got,
		`needs 1 example.com/card of model "example" with 1GiB, the node has none`) {
		t.Errorf("explained as %s", got)
	}
	write(t, filepath.Join(shared, "open-first"), "")
	a.until("first", "its task has gone on", done)
	write(t, file, fmt.Sprintf(specification, shared))
	write(t, filepath.Join(shared, "open-third"), "")
	a.until("third", "the cards have returned", done)
}

// savedDevices returns the devices of the execution that the agent has written down to find it after a restart.
func savedDevices(t *testing.T, a *agent) string {
	t.Helper()
	copied := filepath.Join(t.TempDir(), "client.db")
	text := read(t, a.dataDir, "client", "client.db")
	if text != read(t, a.dataDir, "client", "client.db") {
		return "" // it is being written
	}
	write(t, copied, text)
	_, file, err := checkpoint.Open(copied)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	list, _, err := file.Load()
	if err != nil || len(list) != 1 {
		return ""
	}
	return strings.Join(list[0].Devices, " ")
}
