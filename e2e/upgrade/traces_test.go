package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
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
	if got, want := n.Leader().MustRun("job", "logs", id+"/0"), fmt.Sprintf("version %d\n", n.version); !strings.HasSuffix(got, want) {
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

// TestFilesOfNodes: with each mix of versions, an edit of the command's program or of a file among its arguments repeats a job. An
// upgrade repeats it only if the release's search had found files. Traces then add the files with computed names.
func TestFilesOfNodes(t *testing.T) {
	t.Parallel()
	eachLocalRelease(t, func(t *testing.T, from *release) {
		for _, first := range []string{"client", "server"} {
			t.Run(first+" first", func(t *testing.T) {
				t.Parallel()
				n := newNodeFiles(startCluster(t, from, 1, 1))
				agents := []*harness.Agent{n.Clients[0], n.Servers[0]}
				if first == "server" {
					agents[0], agents[1] = agents[1], agents[0]
				}
				n.edit()
				n.check("in the release", false, "program", "argument", "computed")
				for i, stage := range []string{"with a new " + first, "after the upgrade"} {
					n.restart(agents[i], harness.Binary)
					if agents[i] == n.Servers[0] {
						n.waitLevel(level.Newest)
					}
					n.check(stage, true, "program")
					if i == 0 {
						n.check(stage, true, "computed")
					}
					n.run(stage, "argument") // may run once more
					n.checkEdit(stage, "program", "argument")
				}
				n.jobs["computed"] = strings.Replace(n.jobs["computed"], "cat ", "cat -- ", 1)
				n.check("with a trace", false, "computed")
				n.checkEdit("with a trace", "computed")
				n.runJob("untraced", untracedJob)
			})
		}
	})
}

// untracedJob requires [level.Traces].
var untracedJob = fmt.Sprintf(nodeFileJob, "untraced", "true", "", "trace = false")

// checkUntracedJobRejected checks that an upgraded leader rejects a task that turns off tracing while the level waits for a server.
func (u *rollingUpgrade) checkUntracedJobRejected(leader *harness.Agent) {
	u.t.Helper()
	file := filepath.Join(u.Dir, "untraced.hcl")
	harness.WriteFile(u.t, file, untracedJob)
	if r := leader.Run("job", "run", "-detach", file); r.Code == 0 || !strings.Contains(r.Stderr, "tasks that set trace") {
		u.t.Errorf("got exit code %d and %q, want a rejection until all servers are upgraded", r.Code, r.Stderr)
	}
}
