package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/harness"
)

func TestTravellingFiles(t *testing.T) {
	a := harness.StartDev(t, "-clients", "3")
	t.Run("to three nodes", func(t *testing.T) { toThreeNodes(t, a) })
	t.Run("into a container", func(t *testing.T) { collectFromContainer(t, a) })
	t.Run("edited", func(t *testing.T) { editedScript(t, a) })
}

// toThreeNodes runs a script with its table on three nodes. Both lie only in the person's folder, which is deleted
// before the partitions run. The files that they leave are the result.
func toThreeNodes(t *testing.T, a *harness.Agent) {
	folder := t.TempDir()
	script := filepath.Join(folder, "greet")
	write(t, script, "#!/bin/sh\nread word < lib/words.txt\necho $word $1 | tee $SHEAF_PARTITION_INDEX.txt\n")
	if err := os.Chmod(script, 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(folder, "lib/words.txt"), "hello\n")
	job := filepath.Join(folder, "job.hcl")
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
	if err := os.RemoveAll(folder); err != nil {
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

// collectFromContainer collects the working directory of a container, without the files that it came with.
func collectFromContainer(t *testing.T, a *harness.Agent) {
	folder := t.TempDir()
	write(t, filepath.Join(folder, "lib/words.txt"), "hello\n")
	image, out := "docker-archive:"+containerdtest.DockerArchive(t, containerdtest.Busybox(t)), filepath.Join(folder, "out")
	a.MustRun("job", "run", "-image", image, "-file", filepath.Join(folder, "lib"), "-collect", "-o", out, "--", "sh", "-c",
		"cp lib/words.txt made.txt; ls /bin/busybox >>made.txt; echo x >>lib/words.txt; true")
	if text := read(t, out, "outputs/files/made.txt"); text != "hello\n/bin/busybox\n" {
		t.Errorf("the container made %q", text)
	}
	if files, err := os.ReadDir(filepath.Join(out, "outputs/files")); err != nil || len(files) != 1 {
		t.Errorf("the result has %v, %v", files, err)
	}
}

// editedScript checks that a job with reuse runs again after its script was edited, and that the plan says so.
func editedScript(t *testing.T, a *harness.Agent) {
	folder := t.TempDir()
	script, job := filepath.Join(folder, "greet"), filepath.Join(folder, "job.hcl")
	write(t, script, "echo one\n")
	if err := os.Chmod(script, 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(folder, "in/a"), "a")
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
