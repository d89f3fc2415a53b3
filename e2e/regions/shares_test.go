package regions

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// runElsewhere submits a job to eu that runs a script in us, and returns its stdout and the command's stderr.
func (f *federation) runElsewhere(t *testing.T, script, settings string) (stdout, stderr string) {
	t.Helper()
	out := filepath.Join(t.TempDir(), "out")
	r := harness.Command{Env: append(f.eu.Clients[0].Env(), "SHEAF_TOKEN="+f.rootToken), Stdin: fmt.Sprintf(`
job "elsewhere" {
  multiregion {
    region "us" {
      count = 1
    }
  }
  constraint {
    attribute = "${node.name}"
    value     = %q
  }
  retry {
    attempts = 2
    delay    = "10ms"
  }
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", %q]
    }
    %s
  }
}`, f.us.Clients[0].Name, script, settings)}.Run("job", "run", "-o", out, "-")
	if r.Code != 0 {
		t.Fatal(r.Stderr)
	}
	return harness.ReadFile(t, out, "stdout"), r.Stderr
}

// workersElsewhere: a run gets no worker of an earlier one, because only its home knows whether it has -rerun.
func workersElsewhere(f *federation, t *testing.T) {
	const script = `echo '{"ready":1}' >"$SHEAF_WORKER_OUT"
while read -r line; do
  n=$((n + 1)); echo $n
  echo "$line" | sed 's/,.*/,"exit_code":0}/' >"$SHEAF_WORKER_OUT"
done <"$SHEAF_WORKER_IN"`
	for range 2 {
		if got, _ := f.runElsewhere(t, script, "worker {}"); got != "1\n" {
			t.Errorf("got request %q of a worker, want the first", got)
		}
	}
}

// warningsFromElsewhere: the home shows the warnings that arise in another region, and the attempts that fail there.
func warningsFromElsewhere(f *federation, t *testing.T) {
	const script = `cd "$SHEAF_CHECKPOINT_DIR"; test -e done || { touch done; echo lost; exit 1; }`
	_, stderr := f.runElsewhere(t, script, "checkpoint = true")
	if strings.Count(stderr, "continued from a checkpoint") != 1 {
		t.Errorf("got %q, want one warning about the checkpoint", stderr)
	}
	if want := "region us: 1 succeeded, 1 failed attempt (the last: exit code 1)"; !strings.Contains(stderr, want) {
		t.Errorf("got %q, want %q", stderr, want)
	}
}

// pipelineElsewhere: `agent run FILE` follows the region of the jobspec, and takes one with several regions. It uploads no input of one.
func pipelineElsewhere(f *federation, t *testing.T) {
	const spread = "multiregion {\n region \"us\" {}\n}\n"
	dir := filepath.Join(f.us.Shared, "stays")
	harness.WriteFile(t, filepath.Join(dir, "a"), "a")
	input := fmt.Sprintf("input \"in\" {\n source = %q\n region = \"us\"\n}\nsplit { glob = \"*\" }", dir)
	for _, setting := range []string{`region = "us"`, spread, spread + input} {
		file := filepath.Join(t.TempDir(), "p.hcl")
		harness.WriteFile(t, file, "job \"where\" {\n shell = \"echo ${node.name}\"\n"+setting+"\n}\n")
		if got, err := f.command(f.eu.Clients[0], "run", "-on", "cluster", file); err != nil || !strings.HasPrefix(got, "us-") {
			t.Errorf("%s: got %q (%v), want a node of us", setting, got, err)
		}
	}
}

// killedPipelineElsewhere: running a file again stops what a killed command has left, also in another region.
func killedPipelineElsewhere(f *federation, t *testing.T) {
	file, a := filepath.Join(t.TempDir(), "p.hcl"), f.eu.Clients[0]
	waitStatus := func(want string) {
		harness.WaitFor(t, "the run in us is "+want, func() bool {
			got, _ := f.command(a, "job", "status", "-region", "us", "-t", "{{.status}}", "killed")
			return strings.TrimSpace(got) == want
		})
	}
	harness.WriteFile(t, file, `job "killed" { shell = "sleep 600" }`)
	cmd := exec.Command(harness.Binary, "run", "-on", "cluster", "-region", "us", file)
	cmd.Env = slices.Concat(os.Environ(), a.Env(), []string{"SHEAF_TOKEN=" + f.rootToken})
	first := harness.StartDaemon(t, cmd)
	waitStatus("running")
	first.Kill()
	harness.WriteFile(t, file, `job "killed" { shell = "true" }`)
	if _, err := f.command(a, "run", "-on", "cluster", file); err != nil {
		t.Fatal(err)
	}
	waitStatus("cancelled")
}

// resumeElsewhere: -resume collects a killed command's run from its own region, and says that the results are from there.
func resumeElsewhere(f *federation, t *testing.T) {
	dir := filepath.Join(f.us.Shared, "resume")
	harness.WriteFile(t, filepath.Join(dir, "a"), "")
	run := func(region string) *exec.Cmd {
		cmd := exec.Command(harness.Binary, "run", "-on", "cluster", "-region", region, "-shared-fs", "-resume", "-ignore", "go", "a", "--",
			"echo {} >> count; until [ -e go ]; do sleep 0.05; done")
		cmd.Dir, cmd.Env = dir, slices.Concat(os.Environ(), f.eu.Clients[0].Env(), []string{"SHEAF_TOKEN=" + f.rootToken})
		return cmd
	}
	first := harness.StartDaemon(t, run("us"))
	harness.WaitFor(t, "the task runs", func() bool {
		_, err := os.Stat(filepath.Join(dir, "count"))
		return err == nil || !first.Running()
	})
	first.Kill()
	harness.WriteFile(t, filepath.Join(dir, "go"), "")
	harness.WaitFor(t, "the run has succeeded", func() bool {
		got, _ := f.command(f.us.Clients[0], "job", "list", "-t", "{{range .}}{{.name}} {{.status}},{{end}}")
		return strings.Contains(got, "bash succeeded,")
	})
	out, err := run("eu").CombinedOutput()
	if got := harness.ReadFile(t, dir, "count"); err != nil || got != "a\n" {
		t.Errorf("got %q, %v and %s, want one execution", got, err, out)
	}
}
