package pipelines

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// mayBeEmpty has a job, "copy", that has no partitions if var.make creates no file.
const mayBeEmpty = `
variable "make" {}

job "find" {
  shell = var.make
  output "o" {}
}

job "copy" {
  input "i" { source = "job://find/o" }
  split {
    glob        = "*"
    allow_empty = true
  }
  shell = "cp ${item.path} o/"
  output "o" {}
}
`

const countCopies = `
job "count" {
  input "i" { source = "job://copy/o" }
  shell = "set -e; ls i/ > list; echo files: $(cat list) > o/n"
  output "o" {}
}
`

// TestEmptyResultInPipeline: a run without partitions gives its reader an empty input, and -o keeps nothing of the run before.
func TestEmptyResultInPipeline(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", mayBeEmpty+countCopies)
	for _, step := range []struct{ script, want string }{{"touch o/a", "files: a\n"}, {"true", "files:\n"}} {
		p.run("state", 0, "run", "p.hcl", "-o", "out", "-var", "make="+step.script)
		if got := harness.ReadFile(t, p.dir, "out/count/o/n"); got != step.want {
			t.Errorf("%s: got %q, want %q", step.script, got, step.want)
		}
	}
	for _, job := range []string{"find", "copy"} { // the first has a partition, which wrote nothing
		if got, want := p.tree("out/"+job), map[string]string{"./": ""}; !maps.Equal(got, want) {
			t.Errorf("got %q in the folder of %s, want %q", got, job, want)
		}
	}
}

// TestEmptyResultIsTheNewest: an empty result replaces an older one, for a job that names it and for a trigger.
func TestEmptyResultIsTheNewest(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t), t.TempDir()
	file := func(name, content string) string {
		harness.WriteFile(t, filepath.Join(dir, name), content)
		return filepath.Join(dir, name)
	}
	a.MustRun("job", "run", file("follow.hcl", `job "follow" {
  input "i" { source = "job://copy/o" }
  trigger { on_change = ["i"] }
  shell = "set -e; ls i/ > list; echo files: $(cat list) > o/n"
  output "o" {}
}`))
	for i, step := range []struct{ script, want string }{{"touch o/a", "files: a\n"}, {"true", "files:\n"}} {
		out := t.TempDir()
		a.MustRun("job", "run", file("p.hcl", mayBeEmpty), "-var", "make="+step.script, "-o", filepath.Join(out, "p"))
		a.MustRun("job", "run", file("count.hcl", countCopies), "-o", filepath.Join(out, "count"))
		harness.WaitFor(t, "the trigger starts a run", func() bool { return strings.Count(a.MustRun("job", "list", "-q"), "follow-") > i })
		a.MustRun("job", "wait", "follow")
		a.MustRun("job", "results", "follow", "-o", filepath.Join(out, "follow"))
		for _, job := range []string{"count", "follow"} {
			if got := harness.ReadFile(t, out, job+"/outputs/o/n"); got != step.want {
				t.Errorf("%s after %s: got %q, want %q", job, step.script, got, step.want)
			}
		}
	}
}
