package inputs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

func TestFilesSentWithJob(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t, "-clients", "3")
	t.Run("to three nodes", func(t *testing.T) { testScriptOnThreeNodes(t, a) })
	t.Run("into a container", func(t *testing.T) { testCollectFromContainer(t, a) })
	t.Run("edited", func(t *testing.T) { testEditedScript(t, a) })
}

// testScriptOnThreeNodes runs a script with its table on three nodes. Both exist only in the user's directory, which is deleted before the
// partitions run. The files that they leave are the result.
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
		content := read(t, result, "outputs/files", name)
		if !strings.HasPrefix(content, "hello ") {
			t.Errorf("%s is %q", name, content)
		}
		nodes[content] = true
	}
	files, err := os.ReadDir(filepath.Join(result, "outputs/files"))
	if err != nil || len(files) != 3 || len(nodes) != 3 {
		t.Errorf("got files %v from nodes %v, %v, want 3 of each", files, nodes, err)
	}
}

// testCollectFromContainer collects the working directory of a container, without the files that it came with.
func testCollectFromContainer(t *testing.T, a *harness.Agent) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "lib/words.txt"), "hello\n")
	image, out := "docker-archive:"+jobtest.ImageArchive(t, containerdtest.Busybox(t)), filepath.Join(dir, "out")
	a.MustRun("job", "run", "-image", image, "-file", filepath.Join(dir, "lib"), "-collect", "-o", out, "--", "sh", "-c",
		"cp lib/words.txt made.txt; ls /bin/busybox >>made.txt; echo x >>lib/words.txt; true")
	if content := read(t, out, "outputs/files/made.txt"); content != "hello\n/bin/busybox\n" {
		t.Errorf("got %q, want the sent file and the listing", content)
	}
	if files, err := os.ReadDir(filepath.Join(out, "outputs/files")); err != nil || len(files) != 1 {
		t.Errorf("got %v, %v, want one file", files, err)
	}
}

// testEditedScript checks that a job with reuse runs again after its script was edited, and that the plan reports it.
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
	if content := a.MustRun("job", "plan", "-diff", job); !strings.Contains(content, "would run 0 of 1") {
		t.Errorf("unchanged job: got plan %s, want nothing to run", content)
	}
	write(t, script, "echo two\n")
	if content := a.MustRun("job", "plan", "-diff", job); !strings.Contains(content, "file greet") {
		t.Errorf("after the edit: got plan %s, want it to name the script", content)
	}
	a.MustRun("job", "run", job)
	if content := a.MustRun("job", "logs", "last"); !strings.Contains(content, "two") {
		t.Errorf("got log %s, want that of the edited script", content)
	}
}
