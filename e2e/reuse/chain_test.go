package reuse

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// chainJobs returns two jobs. The second reads the first one's results: one file per input, and one that all partitions
// have written to.
func chainJobs(inputDir string) (first, second string) {
	task := func(name, script string) string {
		return `
  task "` + name + `" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", ` + fmt.Sprintf("%q", strings.ReplaceAll(script, "${", "$${")) + `]
    }
  }`
	}
	first = fmt.Sprintf(`
job "first" {
  reuse = true
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  split {
    glob = "/*"
  }%s
  output "out" {
    path = "/out"
  }
  output "joined" {
    path  = "/joined"
    merge = "concat"
  }
}
`, inputDir,
		task("shout",
			`for f in $SHEAF_INPUT_IN/*; do b=${f##*/}; mkdir -p $SHEAF_OUTPUT_OUT/d; tr a-z A-Z < $f > `+
				`$SHEAF_OUTPUT_OUT/d/$b; echo "$b was $(cat $f)" > $SHEAF_OUTPUT_JOINED/all; done`))
	second = fmt.Sprintf(`
job "second" {
  reuse = true
  input "words" {
    source = "job://first/out"
    mount  = "/words"
  }
  split {
    glob = "/d/*"
  }%s
  output "out" {
    path = "/out"
  }
}
`, task("twice", `for f in $SHEAF_INPUT_WORDS/d/*; do cat $f $f > $SHEAF_OUTPUT_OUT/${f##*/}; done`))
	return first, second
}

// TestChain: a job reads the result of another, whose partitions ran on several nodes. The submission determines which
// run it reads. When a file changes, both jobs run only the partitions concerned.
func TestChain(t *testing.T) {
	t.Parallel()
	const n = 12
	f := jobtest.StartFleet(t, 2)
	for i := range n {
		write(t, filepath.Join(f.Shared, fmt.Sprintf("%02d", i)), fmt.Sprintf("word %d\n", i))
	}
	firstHCL, secondHCL := chainJobs(f.Shared)
	first, second := jobspec(t, firstHCL), jobspec(t, secondHCL)
	a := f.Server

	if r := a.Run("job", "run", second); r.Code != 2 || !strings.Contains(r.Stderr, `no run or job "first"`) {
		t.Errorf("before the first job has run: got exit code %d, want 2 and the expected message\n%s", r.Code, r.Stderr)
	}
	a.MustRun("job", "run", "-id", "first-1", first)
	if r := a.Run("job", "plan", jobspec(t, strings.Replace(secondHCL, "first/out", "first/outs", 1))); r.Code != 2 ||
		!strings.Contains(r.Stderr, `it has "out", "joined"`) {
		t.Errorf("unknown output: got exit code %d, want 2 and the expected message\n%s", r.Code, r.Stderr)
	}
	if got := a.MustRun("job", "plan", second); !strings.Contains(got, "result of run first-1") ||
		!strings.Contains(got, fmt.Sprintf("%d partitions", n)) {
		t.Errorf("got plan\n%s\nwant the source run and the number of partitions", got)
	}
	want := func(word7 string) (content string) {
		for i := range n {
			word := fmt.Sprintf("WORD %d\n", i)
			if i == 7 {
				word = word7
			}
			content += word + word
		}
		return content
	}
	chain := func(id, word7 string) sheaf.PartitionCounts {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "result")
		a.MustRun("job", "run", "-id", id, "-o", dir, second)
		var got strings.Builder
		for i := range n {
			got.WriteString(read(t, dir, "outputs", "out", fmt.Sprintf("%02d", i)))
		}
		if got.String() != want(word7) {
			t.Errorf("%s: got %q, want %q", id, got.String(), want(word7))
		}
		return a.Status(id).Partitions
	}
	if p := chain("second-1", "WORD 7\n"); p.Succeeded != n {
		t.Errorf("first run of the second job: got %+v, want all succeeded", p)
	}
	if got := a.MustRun("job", "inspect", "second-1"); !strings.Contains(got, "job://first-1/out") {
		t.Errorf("got\n%s\nwant the source pinned to run first-1", got)
	}

	write(t, filepath.Join(f.Shared, "07"), "other 7\n")
	a.MustRun("job", "run", "-id", "first-2", first)
	if p := a.Status("first-2").Partitions; p.Reused != n-1 || p.Succeeded != 1 {
		t.Errorf("first job after one change: got %+v, want all but one reused", p)
	}
	if p := chain("second-2", "OTHER 7\n"); p.Reused != n-1 || p.Succeeded != 1 {
		t.Errorf("second job after one change: got %+v, want all but one reused", p)
	}

	// A task without a split reads a file that all partitions have written to from all of them.
	a.MustRun("job", "run", "-id", "join", "-o", filepath.Join(t.TempDir(), "join"),
		jobspec(t, jobtest.ShellJob("join", 1, `cat $SHEAF_INPUT_ALL/all`, `
  input "all" {
    source = "job://first/joined"
    mount  = "/all"
  }`)))
	if got := a.MustRun("job", "logs", "join"); strings.Count(got, " was ") != n || !strings.Contains(got, "07 was other 7") {
		t.Errorf("got\n%s\nwant a line for each partition", got)
	}

	// Results that a run still reads are kept; results read only by finished runs may be deleted.
	held := jobspec(t, jobtest.ShellJob("held", 1, jobtest.WaitForFile(f.Gate()), `
  input "all" {
    source = "job://first-1/joined"
    mount  = "/all"
  }`))
	a.MustRun("job", "run", "-detach", "-id", "held", held)
	if r := a.Run("job", "delete", "first-1"); r.Code == 0 || !strings.Contains(r.Stderr, "held reads the result") &&
		!strings.Contains(r.Stderr, "taken over") {
		t.Errorf("delete a result that is being read: got exit code %d, want a failure and the expected message\n%s", r.Code, r.Stderr)
	}
	a.MustRun("job", "stop", "held")
}
