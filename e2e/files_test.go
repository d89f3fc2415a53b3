package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/harness"
)

func TestFilesSentWithJob(t *testing.T) {
	a := harness.StartDev(t, "-clients", "3")
	t.Run("to three nodes", func(t *testing.T) { testScriptOnThreeNodes(t, a) })
	t.Run("into a container", func(t *testing.T) { testCollectFromContainer(t, a) })
	t.Run("edited", func(t *testing.T) { testEditedScript(t, a) })
}

// testScriptOnThreeNodes runs a script with its table on three nodes. Both lie only in the person's folder, which is deleted
// before the partitions run. The files that they leave are the result.
func testScriptOnThreeNodes(t *testing.T, a *harness.Agent) {
	dir := t.TempDir()
	script := filepath.Join(dir, "greet")
	write(t, script, "#!/bin/sh\nread word < lib/words.txt\necho $word $1 | tee $SHEAF_PARTITION_INDEX.txt\n")
	if err := os.Chmod(script, 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, "lib/words.txt"), "hello\n")
	job := filepath.Join(dir, "job.hcl")
	write(t, job, `
job "greet" {
  type = "ops"
  task "greet" {
    driver = "exec"
    config {
      command = "./greet"
      args    = ["${node.name}"]
    }
    file "lib/words.txt" {}
  }
  output "files" {
    path = "."
  }
}`)
	run := strings.TrimSpace(a.MustRun("job", "run", "-hold", job))
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	a.MustRun("job", "release", run)
	a.MustRun("job", "wait", run)
	result := filepath.Join(t.TempDir(), "result")
	a.MustRun("job", "results", run, "-o", result)
	nodes := map[string]bool{}
	for _, name := range []string{"0.txt", "1.txt", "2.txt"} {
		text := read(t, result, "outputs/files", name)
		if !strings.HasPrefix(text, "hello ") {
			t.Errorf("%s is %q", name, text)
		}
		nodes[text] = true
	}
	files, err := os.ReadDir(filepath.Join(result, "outputs/files"))
	if err != nil || len(files) != 3 || len(nodes) != 3 {
		t.Errorf("the result has %v from the nodes %v, %v", files, nodes, err)
	}
}

// testCollectFromContainer collects the working directory of a container, without the files that it came with.
func testCollectFromContainer(t *testing.T, a *harness.Agent) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "lib/words.txt"), "hello\n")
	image, out := "docker-archive:"+containerdtest.DockerArchive(t, containerdtest.Busybox(t)), filepath.Join(dir, "out")
	a.MustRun("job", "run", "-image", image, "-file", filepath.Join(dir, "lib"), "-collect", "-o", out, "--", "sh", "-c",
		"cp lib/words.txt made.txt; ls /bin/busybox >>made.txt; echo x >>lib/words.txt; true")
	if text := read(t, out, "outputs/files/made.txt"); text != "hello\n/bin/busybox\n" {
		t.Errorf("the container made %q", text)
	}
	if files, err := os.ReadDir(filepath.Join(out, "outputs/files")); err != nil || len(files) != 1 {
		t.Errorf("the result has %v, %v", files, err)
	}
}

// testEditedScript checks that a job with reuse runs again after its script was edited, and that the plan says so.
func testEditedScript(t *testing.T, a *harness.Agent) {
	dir := t.TempDir()
	script, job := filepath.Join(dir, "greet"), filepath.Join(dir, "job.hcl")
	write(t, script, "echo one\n")
	if err := os.Chmod(script, 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, "in/a"), "a")
	write(t, job, `
job "edited" {
  reuse = true
  input "in" {
    source = "in"
    mount  = "/in"
  }
  task "greet" {
    driver = "exec"
    config {
      command = "./greet"
    }
  }
}`)
	a.MustRun("job", "run", job)
	if text := a.MustRun("job", "plan", "-diff", job); !strings.Contains(text, "would run 0 of 1") {
		t.Errorf("the plan of the same job says %s", text)
	}
	write(t, script, "echo two\n")
	if text := a.MustRun("job", "plan", "-diff", job); !strings.Contains(text, "file greet") {
		t.Errorf("the plan after the edit says %s", text)
	}
	a.MustRun("job", "run", job)
	if text := a.MustRun("job", "logs", "last"); !strings.Contains(text, "two") {
		t.Errorf("the edited script printed %s", text)
	}
}
