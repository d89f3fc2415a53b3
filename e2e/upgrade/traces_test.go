package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// nodeFileJob takes the job's name, its command, its arguments and further settings of its task.
const nodeFileJob = `job %q {
  reuse = true
  count = 1
  task "t" {
    driver = "exec"
    config {
      command = %q
      args    = [%s]
    }
    %s
  }
}`

// nodeFiles has jobs that print a version, which each takes from a file of the node in another way.
type nodeFiles struct {
	*cluster
	jobs    map[string]string
	version int
	runs    int
}

func newNodeFiles(c *cluster) *nodeFiles {
	return &nodeFiles{cluster: c, jobs: map[string]string{
		"program":  fmt.Sprintf(nodeFileJob, "program", c.Shared+"/program", "", ""),
		"argument": fmt.Sprintf(nodeFileJob, "argument", "cat", `"`+c.Shared+`/version"`, ""),
		"computed": fmt.Sprintf(nodeFileJob, "computed", "sh", `"-c", "cat `+c.Shared+`/vers$(echo ion)"`, ""),
	}}
}

// edit writes the next version to the files.
func (n *nodeFiles) edit() {
	n.version++
	harness.WriteFile(n.T, filepath.Join(n.Shared, "version"), fmt.Sprintf("version %d\n", n.version))
	program := filepath.Join(n.Shared, "program")
	harness.WriteFile(n.T, program, fmt.Sprintf("#!/bin/sh\necho version %d\n", n.version))
	if err := os.Chmod(program, 0o755); err != nil {
		n.T.Fatal(err)
	}
}

// run runs a job, checks that its result is the current version, and reports whether that was reused.
func (n *nodeFiles) run(stage, job string) (reused bool) {
	n.T.Helper()
	if n.runs > 0 {
		n.waitOutputsReachable("run-1")
	}
	n.runs++
	id := fmt.Sprint("run-", n.runs)
	reused = n.runJob(id, n.jobs[job]).Partitions.Reused == 1
	if got, want := n.cli().MustRun(n.T, "job", "logs", id+"/0"), fmt.Sprintf("version %d\n", n.version); !strings.HasSuffix(got, want) {
		n.T.Errorf("%s, job %s: got %q, want %q", stage, job, got, want)
	}
	return reused
}

// check runs jobs, and checks whether their results were reused.
func (n *nodeFiles) check(stage string, want bool, jobs ...string) {
	n.T.Helper()
	for _, job := range jobs {
		if got := n.run(stage, job); got != want {
			n.T.Errorf("%s, job %s: got reused %t, want %t", stage, job, got, want)
		}
	}
}

// checkEdit checks that an edit repeats jobs once.
func (n *nodeFiles) checkEdit(stage string, jobs ...string) {
	n.T.Helper()
	n.edit()
	n.check(stage+", after an edit", false, jobs...)
	n.check(stage+", without an edit", true, jobs...)
}

// TestFilesOfNodes: after the upgrade, an edit of the command's program or of a file among its arguments repeats a job. The upgrade itself
// repeats it only if the release's search had found files. Traces then add the files with computed names.
func TestFilesOfNodes(t *testing.T) {
	t.Parallel()
	eachLocalRelease(t, func(t *testing.T, from *release) {
		t.Parallel()
		n := newNodeFiles(startCluster(t, from, 1, 1))
		n.edit()
		n.check("in the release", false, "program", "argument", "computed")
		n.stopAndUpgrade()
		n.check("after the upgrade", true, "program", "computed")
		n.run("after the upgrade", "argument") // may run once more
		n.checkEdit("after the upgrade", "program", "argument")
		n.jobs["computed"] = strings.Replace(n.jobs["computed"], "cat ", "cat -- ", 1)
		n.check("with a trace", false, "computed")
		n.checkEdit("with a trace", "computed")
	})
}
