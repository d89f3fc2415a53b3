package pipelines

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

const chain = `
variable "word" {}

job "loud" {
  input "said" { source = "job://say/said" }
  shell = "tr a-z A-Z < said/word > shouted/word"
  output "shouted" {}
}

job "say" {
  shell = "echo ${var.word} > said/word"
  output "said" {}
}
`

// rejected needs a secret that the cluster does not have.
const rejected = `
job "last" {
  after = ["loud"]
  shell = "true"
  task "t" {
    secret "missing" {}
  }
}
`

// TestInputOfThisMachine: the run waited without a word about -on cluster.
func TestInputOfThisMachine(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, ClientSettings: jobtest.ExecOnly})
	a, dir := c.Clients[0], t.TempDir()
	file := filepath.Join(dir, "p.hcl")
	harness.WriteFile(t, filepath.Join(dir, "in/a"), "a fish")
	harness.WriteFile(t, file, `job "list" {
  input "in" { source = "in" }
  shell = "ls in"
}`)
	if r := a.Run("job", "run", file, "-detach"); r.Code != 0 || !strings.Contains(r.Stderr, "add -on cluster") {
		t.Errorf("got exit code %d and\n%s\nwant 0 and the advice to upload", r.Code, r.Stderr)
	}
	if r := a.Run("job", "run", file, "-on", "cluster", "-resume"); r.Code != 0 || strings.Contains(r.Stderr, "add -on cluster") {
		t.Errorf("got exit code %d and\n%s\nwant 0 and no advice", r.Code, r.Stderr)
	}
	if got := a.MustRun("job", "plan", file, "-on", "cluster", "-resume"); !strings.Contains(got, "would run 0 of 1") {
		t.Errorf("got the plan\n%s\nwant it to reuse the partition", got)
	}
}

func TestClusterRunsAllJobsOrNone(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t), t.TempDir()
	file, out := filepath.Join(dir, "p.hcl"), filepath.Join(dir, "out")
	harness.WriteFile(t, file, chain+rejected)
	if r := a.Run("job", "run", file, "-var", "word=no"); r.Code != 2 || !strings.Contains(r.Stderr, `job "last"`) {
		t.Errorf("got exit code %d and\n%s\nwant 2 and the rejected job", r.Code, r.Stderr)
	}
	if runs := a.MustRun("job", "list", "-q"); runs != "" {
		t.Errorf("got the runs %v, want none", runs)
	}

	// The held pipeline reads its own first job, although a later run of that has succeeded meanwhile.
	held := strings.Fields(a.MustRun("job", "run", file, "-only", "loud", "-var", "word=one", "-hold"))
	a.MustRun("job", "run", file, "-only", "loud", "-var", "word=two", "-o", out)
	if got := harness.ReadFile(t, out, "loud/shouted/word"); got != "TWO\n" {
		t.Errorf("got %q, want TWO", got)
	}
	for _, id := range held {
		a.MustRun("job", "release", id)
	}
	a.MustRun("job", "wait", held[1])
	a.MustRun("job", "results", held[1], "-o", filepath.Join(dir, "held"))
	if got := harness.ReadFile(t, dir, "held/outputs/shouted/word"); got != "ONE\n" {
		t.Errorf("got %q, want ONE", got)
	}

	harness.WriteFile(t, file, chain)
	if got, want := a.MustRun("job", "plan", file, "-var", "word=x"), "say\n└─ loud\n"; !strings.HasPrefix(got, want) {
		t.Errorf("got the plan\n%s\nwant it to begin with\n%s", got, want)
	}
}
