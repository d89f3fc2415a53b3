package pipelines

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// habits has jobs whose results depend on the times of files, on background processes, and on a replaced output.
const habits = `
job "times" {
  shell = "ls -t prices/*.csv > o/x"
  output "o" {}
}
job "late" {
  shell = "(while kill -0 $$ 2>/dev/null; do sleep 0.02; done; sleep 0.1; echo late > o/x) &"
  output "o" {}
}
job "fresh" {
  shell = "echo old > o/old; rm -rf o; mkdir o; echo new > o/x"
  output "o" {}
}
`

// plainTask is habits' job "late" without shell.
const plainTask = `
job "plain" {
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "(while kill -0 $$ 2>/dev/null; do sleep 0.02; done; sleep 0.1; echo late > $SHEAF_OUTPUT_O/x) &"]
    }
  }
  output "o" { path = "/o" }
}
`

func TestHabitsOfAShell(t *testing.T) {
	t.Parallel()
	a, p := harness.StartDev(t), newProject(t)
	for name, content := range map[string]string{"p.hcl": habits + plainTask, "prices/a.csv": "", "prices/b.csv": ""} {
		p.write(name, content)
	}
	touch := func(name string, year int) {
		if err := os.Chtimes(filepath.Join(p.dir, name), time.Time{}, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)); err != nil {
			t.Fatal(err)
		}
	}
	touch("prices/a.csv", 2020)
	file := filepath.Join(p.dir, "p.hcl")
	for dir, log := range map[string]string{
		"local":   p.run("state", 0, "run", "p.hcl", "-o", "../local"),
		"cluster": a.Run("job", "run", file, "-o", filepath.Join(p.dir, "../cluster")).Stderr,
	} {
		got := p.tree("../" + dir)
		for name, want := range map[string]string{"times/o/x": "prices/b.csv\nprices/a.csv\n", "late/o/x": "late\n", "fresh/o/x": "new\n",
			"fresh/o/old": "", "plain/o/x": "late\n"} {
			if got[name] != want && (dir == "local" || name != "plain/o/x") { // job run does not wait without shell
				t.Errorf("%s: %s: got %q, want %q", dir, name, got[name], want)
			}
		}
		if strings.Contains(log, "warning") || strings.Contains(log, "are not kept") {
			t.Errorf("%s: got\n%s\nwant no warning, and no line about files that are not kept", dir, log)
		}
	}
	touch("prices/b.csv", 2010)
	log := p.run("state", 0, "run", "p.hcl", "-o", "out")
	if strings.Count(log, ": 1 reused\n") != 4 {
		t.Errorf("got\n%s\nwant all jobs reused after a touch", log)
	}
	if got, want := p.tree("out")["times/o/x"], "prices/b.csv\nprices/a.csv\n"; got != want {
		t.Errorf("got %q, want the order before the touch, %q", got, want)
	}
	if log := p.run("state", 0, "run", "p.hcl", "-dry-run"); strings.Contains(log, "out/") {
		t.Errorf("got\n%s\nwant no line about the result folder", log)
	}
}

// TestCopyOfSentFile: a task can change its copy of a file of the job.
func TestCopyOfSentFile(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("header.txt", "h\n")
	p.write("p.hcl", `job "a" {
  shell = "cp header.txt o/x; [[ $(stat -c %A o/x) = -rw* ]]; echo more >> o/x"
  output "o" {}
}`)
	p.run("state", 0, "run", "p.hcl")
}

func TestErrorsInScripts(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("in/a_1.txt", "a\n")
	p.write("p.hcl", `job "a" {
  input "in" { source = "in" }
  split {
    glob     = "*.txt"
    records  = "lines"
  }
  shell = "echo ${item.stem} ${item.dir} > o/x; touch stray"
  output "o" {}
}
job "copy" {
  input "o" { source = "job://a/o" }
  shell = "cp o/x p/; echo more >> p/x"
  output "p" {}
}
job "file" {
  shell = "rm -r o; echo x > o"
  output "o" {}
}`)
	log := p.run("state", 3, "run", "p.hcl")
	if want := `replaced output "o" with a file`; !strings.Contains(log, want) {
		t.Errorf("got\n%s\nwant %q", log, want)
	}
	p.write("p.hcl", `job "a" {
  input "in" { source = "in" }
  split {
    glob       = "*.txt"
    batch_size = 2
  }
  shell = "cat ${item.path}"
}`)
	if log := p.run("state", 2, "run", "p.hcl"); strings.Count(log, "p.hcl:") != 1 {
		t.Errorf("got\n%s\nwant one error", log)
	}
}
