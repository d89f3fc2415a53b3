package results

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// conflictJob is a job in which partitions 0 and 1 write the same path, the second one once the file `second` exists, while
// the others wait for the gate.
func conflictJob(second, gate, more string) string {
	return jobtest.ShellJob("meeting", 4, fmt.Sprintf(`case $SHEAF_PARTITION_INDEX in
0) ;;
1) %s ;;
*) %s ;;
esac
mkdir $SHEAF_OUTPUT_OUT/d; echo $SHEAF_PARTITION_INDEX > $SHEAF_OUTPUT_OUT/d/$SHEAF_PARTITION_INDEX
if [ $SHEAF_PARTITION_INDEX -lt 2 ]; then echo $SHEAF_PARTITION_INDEX > $SHEAF_OUTPUT_OUT/d/same; fi`,
		jobtest.WaitForFile(second), jobtest.WaitForFile(gate)), `
  backups = false
  output "out" {
    path = "/out"
  }
`+more)
}

// TestConflictIsReported: two partitions have written the same path. This is visible as soon as the second is committed,
// while others still run. The agent is killed in between, so it must read the first one's manifest again.
func TestConflictIsReported(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	second, gate := filepath.Join(t.TempDir(), "second"), filepath.Join(t.TempDir(), "gate")
	a.MustRun("job", "run", "-detach", "-id", "m", jobspec(t, conflictJob(second, gate, "")))
	a.WaitRun("m", "the first is committed", func(s sheaf.RunSummary) bool { return s.Partitions.Succeeded == 1 })
	if s := a.Status("m"); s.Conflict != nil {
		t.Errorf("got conflict %+v with one output, want none", s.Conflict)
	}
	a.Kill()
	a.Start()
	write(t, second, "")
	s := a.WaitRun("m", "the conflict is reported", func(s sheaf.RunSummary) bool { return s.Conflict != nil })
	const content = `output "out": "d/same" was written by both partitions 0 and 1`
	if c := s.Conflict; c.Output != "out" || c.Path != "d/same" || c.Partitions != [2]int{0, 1} || c.Directory ||
		!strings.HasPrefix(c.Message, content) || s.Partitions.Succeeded != 2 || s.Status != sheaf.RunRunning {
		t.Errorf("%+v of %+v", c, s)
	}
	for _, shown := range []struct {
		in   string
		args []string
	}{
		{"status", []string{"job", "status", "m"}}, {"explain of the run", []string{"job", "explain", "m"}},
		{"explain of a partition", []string{"job", "explain", "m/1"}},
	} {
		if got := a.MustRun(shown.args...); !strings.Contains(got, content) || !strings.Contains(got, "on_conflict") {
			t.Errorf("%s: got %s, want the conflict and its remedy", shown.in, got)
		}
	}
	for line, err := range a.API.Events(t.Context(), api.EventOptions{After: new(uint64), Filter: `type == "RunConflict"`}) {
		if err != nil {
			t.Fatal(err)
		}
		if len(line.Events) == 0 {
			continue
		}
		if e := line.Events[0]; e.Key != "m" || e.Partitions.String() != "0-1" || !strings.HasPrefix(e.Reason, content) {
			t.Errorf("got event %+v, want the conflict of partitions 0-1", e)
		}
		break
	}
	// The conflict is in the log, and the run continues to its end.
	a.Kill()
	a.Start()
	if s := a.Status("m"); s.Conflict == nil || s.Status != sheaf.RunRunning {
		t.Errorf("after a restart: got %+v, want a running run with a conflict", s)
	}
	write(t, gate, "")
	if r := a.Run("job", "wait", "m"); r.Code != 3 {
		t.Errorf("got exit code %d, want 3\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	if s := a.Status("m"); s.Partitions.Succeeded != 4 || !strings.Contains(s.Error, `"d/same" was written by both partitions 0 and 1`) {
		t.Errorf("%+v", s)
	}
}

// TestConflictEndsRun: a job configured to stop at a conflict does, and gives the conflict as the reason.
func TestConflictEndsRun(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	second, gate := filepath.Join(t.TempDir(), "second"), filepath.Join(t.TempDir(), "gate")
	write(t, second, "")
	r := a.Run("job", "run", "-id", "m", jobspec(t, conflictJob(second, gate, "failure {\n stop_after = 2\n }\n")))
	if r.Code != 3 || !strings.Contains(r.Stdout+r.Stderr, `"d/same" was written by both partitions 0 and 1`) {
		t.Errorf("got exit code %d, want 3 and the expected message\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	if s := a.Status("m"); s.Status != sheaf.RunFailed || s.Partitions.Succeeded != 2 || s.Partitions.Cancelled != 2 ||
		s.Partitions.Failed != 0 {
		t.Errorf("%+v", s)
	}
}

// TestConflictWithReused: a reused output conflicts with a new one, and no other pair is reported.
func TestConflictWithReused(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	inputDir, gate := t.TempDir(), filepath.Join(t.TempDir(), "gate")
	write(t, filepath.Join(inputDir, "1"), "x")
	write(t, filepath.Join(inputDir, "2"), "y")
	spec := jobspec(t, fmt.Sprintf(`
job "named" {
  reuse = true
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  split {
    glob = "/*"
  }
  task "copy" {
    driver = "exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "cd $SHEAF_INPUT_IN; n=$(cat *); if [ $n = wait ]; then %s; fi; echo $n > $SHEAF_OUTPUT_OUT/$n"]
    }
  }
  output "out" {
    path = "/out"
  }
}
`, inputDir, jobtest.WaitForFile(gate)))
	a.MustRun("job", "run", "-id", "first", spec)
	write(t, filepath.Join(inputDir, "3"), "wait")
	write(t, filepath.Join(inputDir, "4"), "y")
	a.MustRun("job", "run", "-detach", "-id", "second", spec)
	s := a.WaitRun("second", "the conflict is reported", func(s sheaf.RunSummary) bool { return s.Conflict != nil })
	if s.Conflict.Path != "y" || !slices.Equal(s.Conflict.Partitions[:], []int{1, 3}) || s.Partitions.Reused != 2 ||
		s.Partitions.Succeeded != 1 {
		t.Errorf("%+v of %+v", s.Conflict, s)
	}
	a.MustRun("job", "stop", "second")
}
