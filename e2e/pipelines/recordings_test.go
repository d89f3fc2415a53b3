package pipelines

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

var record = flag.Bool("record", false, "write testdata/recordings; SHEAF_TEST_AGENT must name the agent of a release")

// recordedJob has a partition for a, b and c. The file "mode" in its control directory makes b fail or hang. MORE stands for further lines.
// It hides the name of $CALLER, to show which tasks inherit that: a job for other machines that plainly read it would be rejected.
const recordedJob = `variable "control" {}

job "upper" {
  input "in" { source = "in" }
  split { glob = "*.txt" }
  parallelism { constant = 1 }
  retry { delay = "10ms" }
  MORE
  shell = <<-EOT
    read -r name < ${item.path}; read -r mode < ${var.control}/mode
    echo $name >> ${var.control}/calls
    [ $name$mode != bfailure ]
    while [ $name$mode = binterruption ]; do touch ${var.control}/hangs; sleep 0.1; done
    echo $${name^^} $(printenv "CALL"ER || true) > words/${item.name}
    echo "converted $name"
  EOT
  output "words" {}
}
`

const recordedSecondJob = `
job "join" {
  input "words" { source = "job://upper/words" }
  shell = "cat words/* > all/all.txt; echo joined"
  output "all" {}
}
`

// recordingScript runs the command in its arguments, and prints its exit code after its stdout. It interrupts the command once b hangs.
const recordingScript = `set -m; export CALLER=set
agent "$@" -var control="$CONTROL" &
if grep -q interruption "$CONTROL/mode"; then
	until [ -e "$CONTROL/hangs" -o -z "$(jobs -r)" ]; do sleep 0.05; done
	sleep 1; kill -INT $!
fi
wait $!; echo "exit code $?"`

// recordedCommands are the ways to run a jobspec.
var recordedCommands = []struct {
	name, command          string
	isPipeline, isStanding bool
}{
	{name: "job-local", command: "job run -local job.hcl -o out"},
	{name: "job-local-stdout", command: "job run -local job.hcl"},
	{name: "job-local-pipeline", command: "job run -local job.hcl -o out", isPipeline: true},
	{name: "job-cluster", command: "job run -upload job.hcl -o out"},
	{name: "job-cluster-pipeline", command: "job run -upload job.hcl -o out", isPipeline: true},
	{name: "job-standing", command: "job run -upload -now job.hcl -o out", isStanding: true},
	{name: "job-standing-pipeline", command: "job run -upload job.hcl", isPipeline: true, isStanding: true},
	{name: "run-local", command: "run job.hcl -o out"},
	{name: "run-local-pipeline", command: "run job.hcl -o out", isPipeline: true},
	{name: "run-cluster-pipeline", command: "run -on cluster job.hcl -o out", isPipeline: true},
}

// TestRecordings: stdout, the exit code, the tasks that ran and the files in -o are those of 0.8.0, for each way to run a jobspec.
func TestRecordings(t *testing.T) {
	for _, c := range recordedCommands {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var cluster *harness.Agent
			var env []string
			if strings.Contains(c.command, "-upload") || strings.Contains(c.command, "cluster") {
				cluster = harness.StartDev(t)
				env = cluster.Env()
			}
			var got strings.Builder
			for _, mode := range []string{"success", "failure", "interruption"} {
				spec := recordedJob
				if c.isPipeline {
					spec += recordedSecondJob
				}
				if c.isStanding {
					spec = strings.Replace(spec, "MORE", "on_request = true", 1)
				}
				if c.isStanding && c.isPipeline && mode == "failure" { // no task runs, so the cluster has to reject the file
					spec = strings.Replace(spec, "on_request = true", "on_request = true\nnamespace = \"missing\"", 1)
				}
				fmt.Fprintf(&got, "== %s\n%s", mode, recordCommand(t, c.command, strings.Replace(spec, "MORE", "", 1), mode, env))
			}
			path := filepath.Join("testdata", "recordings", c.name+".txt")
			if *record {
				harness.WriteFile(t, path, got.String())
			} else if want := harness.ReadFile(t, path); got.String() != want {
				t.Errorf("agent %s: got\n%s\nwant\n%s", c.command, &got, want)
			}
		})
	}
}

// TestVariableThatDoesNotTravel: a job for a cluster is rejected if it reads a variable of the caller, until -env sends that.
func TestVariableThatDoesNotTravel(t *testing.T) {
	t.Parallel()
	c := harness.Command{Dir: harness.TempDir(t), Env: append(harness.StartDev(t).Env(), "CALLER=set")}
	harness.WriteFile(t, filepath.Join(c.Dir, "job.hcl"), `job "j" { shell = "printenv CALLER" }`)
	if r := c.Run("run", "-on", "cluster", "job.hcl"); r.Code != 2 || !strings.Contains(r.Stderr, "add -env CALLER") {
		t.Errorf("got exit code %d and\n%s\nwant 2 and the remedy", r.Code, r.Stderr)
	}
	if got := c.MustRun(t, "run", "-on", "cluster", "-env", "CALLER", "job.hcl"); got != "set\n" {
		t.Errorf("with -env: got %q, want the caller's value", got)
	}
}

// recordCommand runs a command in a new project, and describes what it has done.
func recordCommand(t *testing.T, command, spec, mode string, env []string) string {
	dir, control := harness.TempDir(t), harness.TempDir(t)
	for name, content := range map[string]string{"job.hcl": spec, "in/1.txt": "a\n", "in/2.txt": "b\n", "in/3.txt": "c\n"} {
		harness.WriteFile(t, filepath.Join(dir, name), content)
	}
	harness.WriteFile(t, filepath.Join(control, "mode"), mode+"\n")
	harness.WriteFile(t, filepath.Join(control, "calls"), "")
	env = append([]string{"CONTROL=" + control, "PATH=" + harness.Dir + ":" + os.Getenv("PATH")}, env...)
	bash := harness.Command{Binary: "bash", Dir: dir, Env: env}
	r := bash.Run(append([]string{"-c", recordingScript, "-"}, strings.Fields(command)...)...)
	t.Logf("%s, stderr:\n%s", mode, r.Stderr)
	calls := harness.ReadFile(t, control, "calls")
	text := fmt.Sprintf("%scalls: a %d, b %d, c %d\n", r.Stdout,
		strings.Count(calls, "a"), strings.Count(calls, "b"), strings.Count(calls, "c"))
	return version.ReplaceAllString(text, "version N") + describeTree(t, dir, "out")
}

// version is an index of the log, which also has the entries of the nodes.
var version = regexp.MustCompile(`version \d+`)

// describeTree lists the files below a directory, with the content of those that tasks have written.
func describeTree(t *testing.T, root, dir string) string {
	var text strings.Builder
	_ = fs.WalkDir(os.DirFS(root), dir, func(path string, entry fs.DirEntry, err error) error { // it may be missing
		switch {
		case err != nil || entry.IsDir():
		case strings.HasSuffix(path, ".txt") || strings.HasSuffix(path, "stdout"):
			fmt.Fprintf(&text, "%s: %q\n", path, harness.ReadFile(t, root, path))
		default:
			fmt.Fprintln(&text, path)
		}
		return nil
	})
	return text.String()
}
