package results

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestAttributesOfResults: an index that a task writes after its data stays newer, in a downloaded result and as
// another job's input. That job can also run a program from the result, and sees its linked directories.
func TestAttributesOfResults(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 1)
	dir := filepath.Join(t.TempDir(), "result")
	f.Server.MustRun("job", "run", "-o", dir, jobspec(t, `
job "index" {
  task "index" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", <<-END
        cd $SHEAF_OUTPUT_OUT
        echo data > a.bam; echo index > a.bam.bai; printf '#!/bin/sh\necho it runs\n' > tool; chmod 755 tool
        mkdir may; echo linked > may/f; ln -s may latest
        touch -d '2001-02-03 04:05:06.789 UTC' a.bam; touch -d '2001-02-03 04:05:07 UTC' a.bam.bai
        END
      ]
    }
  }
  output "out" {
    path = "/out"
  }
}
`))
	made := time.Date(2001, 2, 3, 4, 5, 6, 789e6, time.UTC)
	for name, want := range map[string]time.Time{"a.bam": made, "a.bam.bai": made.Truncate(time.Second).Add(time.Second)} {
		if info, err := os.Stat(filepath.Join(dir, "outputs", "out", name)); err != nil || !info.ModTime().Equal(want) {
			t.Errorf("%s: got %v, %v, want modification time %v", name, info, err, want)
		}
	}
	next := filepath.Join(t.TempDir(), "result")
	f.Server.MustRun("job", "run", "-o", next, jobspec(t, `
job "use" {
  input "in" {
    source = "job://index/out"
    mount  = "/in"
  }
  task "use" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "cd $SHEAF_INPUT_IN; stat -c %Y a.bam a.bam.bai; ./tool; cat latest/f"]
    }
  }
}
`))
	if got := read(t, next, "stdout"); got != "981173106\n981173107\nit runs\nlinked\n" {
		t.Errorf("the next job: got stdout %q, want both times, the tool's output and the linked file", got)
	}
}
