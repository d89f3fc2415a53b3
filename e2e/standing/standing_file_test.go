package standing

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// wantCommand runs a command, and checks its exit code and that it prints some texts.
func wantCommand(t *testing.T, a *harness.Agent, line string, code int, texts ...string) string {
	t.Helper()
	r := a.Run(strings.Fields(line)...)
	isMissing := func(text string) bool { return !strings.Contains(r.Stdout+r.Stderr, text) }
	if r.Code != code || slices.ContainsFunc(texts, isMissing) {
		t.Fatalf("%s: got exit code %d and\n%s%s\nwant %d and %q", line, r.Code, r.Stdout, r.Stderr, code, texts)
	}
	return r.Stdout + r.Stderr
}

// TestStandingFile: the jobs of a file are stored together or not at all, and pass their parameter on.
func TestStandingFile(t *testing.T) {
	t.Parallel()
	a, published := harness.StartDev(t), harness.TempDir(t)
	file := func(extra string) string {
		return jobspec(t, fmt.Sprintf(`
job "copy" {
  parameter "day" { from = "in" }
  input "in" { source = "job://load/out" }
  shell = "grep -v bad in/day > out/day"
  retry { attempts = 1 }
  output "out" {}
  publish {
    to     = "file://%s/${param.day}"
    latest = true
  }
  %s
}
job "load" {
  on_request = true
  parameter "day" {}
  shell = "echo ${param.day} > out/day"
  output "out" {}
}`, published, extra))
	}
	wantCommand(t, a, "job run "+file("task \"t\" {\n secret \"absent\" { env = \"X\" }\n}"), 2, "absent")
	wantCommand(t, a, "job run "+file(`parameter "shop" { from = "in" }`), 2, `job "load" has no parameter "shop"`)
	wantCommand(t, a, "job run "+file(`parameter "shop" {}`), 2, "has no default")
	wantCommand(t, a, "job run "+file("}\njob \"alone\" {\n shell = \"true\""), 2, "nothing would start")
	if got := a.MustRun("standing", "list", "-q"); got != "" {
		t.Fatalf("after rejected files: got the jobs %q, want none", got)
	}
	wantCommand(t, a, "job plan -param day=x "+file(""), 0, "copy")
	wantCommand(t, a, "job run "+file(""), 0, "starts on request", "starts on change of in")
	wantCommand(t, a, "standing start load", 2, "-param day=VALUE")
	for _, day := range []string{"one", "two", "bad"} {
		a.MustRun("standing", "start", "-id", "load-"+day, "-param", "day="+day, "load")
	}
	harness.WaitFor(t, "the last day fails", func() bool {
		x, err := a.API.Standing(t.Context(), "", "copy")
		return err == nil && x.Run != nil && x.Run.Status == sheaf.RunFailed
	})
	wantCommand(t, a, "job wait copy", 3, "agent standing start copy -param day=bad")
	wantCommand(t, a, "job history copy", 0, "PARAMETERS", "day=one", "day=two")

	// A given value selects the result that has it.
	wantCommand(t, a, "standing start copy -param day=three", 2, `job "load" has no result for day=three`)
	a.MustRun("standing", "start", "-id", "again", "-param", "day=one", "copy")
	wantCommand(t, a, "job results again -provenance out/day", 0, "of run load-one")
	if got := harness.ReadFile(t, published, "one", "current", "out", "day"); got != "one\n" {
		t.Errorf("got %q as the current result of day one", got)
	}
	hidden, _ := filepath.Glob(published + "/one/.*")
	if !strings.Contains(harness.ReadFile(t, published, "one", "latest.json"), "again") || len(hidden) > 0 {
		t.Errorf("got another run in latest.json, or the hidden files %q; want the last run and none", hidden)
	}
	wantCommand(t, a, "standing delete load", 0, `these jobs follow "load"`, "copy")
}

// TestNodesAreNamed: explanations say which nodes a job waits for.
func TestNodesAreNamed(t *testing.T) {
	t.Parallel()
	own := harness.TempDir(t)
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 2,
		ClientSettings: fmt.Sprintf("%s\nslots = 1\nfile_root %q {}", jobtest.ExecOnly, own)})
	a := c.Servers[0]
	const onSecond = "\nconstraint {\n attribute = \"${node.name}\"\n value = \"client-2\"\n}"
	// Both clients have the same files there, so a split may list them on either.
	write(t, filepath.Join(own, "file"), "x")
	file := jobspec(t, fmt.Sprintf("job \"j\" {\n input \"in\" { source = %q }\n shell = \"true\"\n split { glob = \"*\" }\n}", own))
	wantCommand(t, a, "job run "+file, 0)

	c.Submit("training", jobtest.ShellJob("training", 1, "sleep 600", onSecond+"\n"))
	c.WaitRun("training", "it runs", func(s sheaf.RunSummary) bool { return s.Partitions.Running == 1 })
	c.Submit("small", jobtest.ShellJob("small", 1, "true", onSecond+"\n"))
	harness.WaitFor(t, "explain names the node and the run on it", func() bool {
		return strings.Contains(a.MustRun("job", "explain", "small"), "on client-2, which is busy with training")
	})
	a.MustRun("job", "stop", "training")
	c.WaitSuccess("small")
}
