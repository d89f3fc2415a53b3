package results

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// tablesJob copies each table of a directory to one that all partitions write to.
func tablesJob(inputDir, header, publish string) string {
	return fmt.Sprintf(`
job "tables" {
  reuse = true
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  split {
    glob       = "/*"
    batch_size = 1
  }
  task "copy" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "cat $SHEAF_INPUT_IN/* > $SHEAF_OUTPUT_OUT/all.csv"]
    }
  }
  output "out" {
    path  = "/out"
    merge = "concat"
    %s
  }
  %s
}
`, inputDir, header, publish)
}

// TestOneHeader: joined tables have their header once, in the result, for the next job and where it is published,
// although most outputs are reused from a run without a header.
func TestOneHeader(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	inputDir, dir, to := t.TempDir(), filepath.Join(t.TempDir(), "result"), t.TempDir()
	for name, content := range map[string]string{"a": "", "b": "name,n\n", "c": "name,n\nx,1", "d": "name,n\ny,2\n",
		"e": "name,n\nold,3\n"} {
		write(t, filepath.Join(inputDir, name), content)
	}
	if r := a.Run("job", "run", jobspec(t, tablesJob(inputDir, "", ""))); r.Code != 3 || !strings.Contains(r.Stderr, "header = 1") {
		t.Fatalf("without a header: got exit code %d, want 3 and the remedy\n%s", r.Code, r.Stderr)
	}
	write(t, filepath.Join(inputDir, "e"), "name,n\n\"new\nline\",4")

	a.MustRun("job", "run", "-id", "once", "-o", dir,
		jobspec(t, tablesJob(inputDir, "header = 1", fmt.Sprintf("publish {\n to = \"file://%s\"\n }", to))))
	if p := a.Status("once").Partitions; p.Reused != 4 || p.Succeeded != 1 {
		t.Errorf("got %+v, want 4 reused and 1 succeeded", p)
	}
	want := "name,n\nx,1\ny,2\n\"new\nline\",4"
	if got := read(t, dir, "outputs/out/all.csv"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	jobtest.CheckPublished(t, to, "once", map[string]string{"all.csv": jobtest.SHA256Hex(want)})

	next := jobspec(t, `
job "next" {
  input "in" {
    source = "job://tables/out"
    mount  = "/in"
  }
  task "print" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "cat $SHEAF_INPUT_IN/all.csv"]
    }
  }
}
`)
	a.MustRun("job", "run", "-o", dir+"2", next)
	if got := read(t, dir+"2", "stdout"); got != want {
		t.Errorf("the next job: got %q, want %q", got, want)
	}
}
