package reuse

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestPipelineEnvInContainer: -env reaches a container, and another value runs it again. The image keeps its PATH.
func TestPipelineEnvInContainer(t *testing.T) {
	t.Parallel()
	a := jobtest.StartCombined(t, `drivers = ["containerd"]`)
	job := jobspec(t, fmt.Sprintf(`
job "box" {
  task "t" {
    driver = "containerd"
    config {
      image = "docker-archive:%s"
      args  = ["sh", "-c", "echo $A $B $TZ | cat"]
    }
  }
}`, jobtest.ImageArchive(t, containerdtest.Busybox(t))))
	for _, want := range []string{"1 2", "3 2", "3 4"} {
		valueA, valueB, _ := strings.Cut(want, " ")
		got := harness.Command{Env: append(a.Env(), "A="+valueA, "TZ=UTC")}.
			MustRun(t, "run", "-on", "cluster", "-env", "A", "-env", "B="+valueB, "-env", "PATH=/missing", job)
		if got != want+"\n" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
