package results

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// reduceJob counts to each partition's number, concatenates the numbers, unites the files, and sums everything up. The
// reduce first runs the given shell text.
func reduceJob(name string, count int, first string) string {
	return fmt.Sprintf(`
job %q {
  count = %d
  task "number" {
    driver = "exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "echo $SHEAF_PARTITION_INDEX > $SHEAF_OUTPUT_ALL/numbers; mkdir $SHEAF_OUTPUT_EACH/d; echo file > `+
		`$SHEAF_OUTPUT_EACH/d/$SHEAF_PARTITION_INDEX"]
    }
  }
  output "all" {
    path  = "/all"
    merge = "concat"
  }
  output "each" {
    path = "/each"
  }
  retry {
    attempts = 2
    delay    = "10ms"
  }
  reduce "sum" {
    task "add" {
      driver = "exec"
      config {
        command = "/bin/sh"
        args    = ["-c", %q]
      }
      env = {
        WHICH = "${partition.index} of ${partition.count}"
      }
    }
    output "total" {
      path = "/total"
    }
  }
}
`, name, count, first+`
s=0; for n in $(cat $SHEAF_INPUT_ALL/numbers); do s=$((s + n)); done
echo $s > $SHEAF_OUTPUT_TOTAL/sum; ls $SHEAF_INPUT_EACH/d | wc -l > $SHEAF_OUTPUT_TOTAL/files
touch $SHEAF_INPUT_ALL/spoilt 2>/dev/null && echo writable
echo reduced $WHICH as $SHEAF_ATTEMPT`)
}

// TestReduce: a reduce reads the merged outputs of all partitions once they are complete, and the result contains its
// output. A failing reduce is retried, and finally fails the run without losing the partitions' outputs.
func TestReduce(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	a := harness.StartDev(t)
	dir := t.TempDir()
	out := filepath.Join(dir, "sum")
	a.MustRun("job", "run", "-id", "sum", "-o", out, jobspec(t, reduceJob("sum", 30, "[ $SHEAF_ATTEMPT -gt 1 ] || exit 7")))
	for path, want := range map[string]string{"total/sum": "435\n", "total/files": "30\n", "each/d/17": "file\n"} {
		if got := read(t, out, "outputs", path); strings.TrimLeft(got, " ") != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
	if got := a.MustRun("job", "logs", "-reduce", "sum"); !strings.Contains(got, "reduced 0 of 1 as 2") ||
		strings.Contains(got, "writable") {
		t.Errorf("got log %q, want attempt 2 with read-only inputs", got)
	}
	s := a.Status("sum")
	if r := s.Reduce; r == nil || r.State != sheaf.PartitionSucceeded || r.Attempt != 2 || r.Failures != 1 || r.Index != 30 ||
		s.Partitions.Total != 30 {
		t.Errorf("got reduce %+v, want a success at attempt 2", s.Reduce)
	}
	if got := provenance(a, "sum", "total/sum"); got.Task != "add" || len(got.MadeOf) != 1 || got.MadeOf[0].Partition != 30 ||
		got.MadeOf[0].Attempt != 2 || len(got.MadeOf[0].Atoms) != 2 {
		t.Errorf("provenance of the sum: got %+v, want attempt 2 of the reduce", got)
	}
	if got := provenance(a, "sum", "partitions/30/stdout"); got.Task != "add" || len(got.MadeOf) != 1 || got.MadeOf[0].Partition != 30 ||
		len(got.MadeOf[0].Atoms) != 2 {
		t.Errorf("provenance of the reduce's stdout: got %+v, want the reduce", got)
	}
	if got := provenance(a, "sum", "all/numbers"); got.Task != "number" || got.Parts != 30 {
		t.Errorf("provenance of the numbers: got %+v, want 30 parts of the main task", got)
	}

	fixed := filepath.Join(dir, "mended")
	spec := jobspec(t, reduceJob("broken", 3, "[ -e "+fixed+" ] || { echo no luck >&2; exit 9; }"))
	if r := a.Run("job", "run", "-id", "broken", spec); r.Code != 3 || !strings.Contains(r.Stderr+r.Stdout, "no luck") {
		t.Errorf("failing reduce: got exit code %d, want 3 and the expected message\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	if r := a.Run("job", "results", "-o", filepath.Join(dir, "broken"), "broken"); r.Code != 3 {
		t.Errorf("the result of a failed run: got exit code %d, want 3\n%s", r.Code, r.Stderr)
	}
	if got := read(t, dir, "broken", "outputs", "all", "numbers"); got != "0\n1\n2\n" {
		t.Errorf("after a failed reduce: got %q, want the partitions' outputs", got)
	}
	write(t, fixed, "")
	a.MustRun("job", "retry", "-failed", "broken")
	a.MustRun("job", "wait", "broken")
	a.MustRun("job", "results", "-o", filepath.Join(dir, "broken"), "broken")
	if got := read(t, dir, "broken", "outputs", "total", "sum"); got != "3\n" {
		t.Errorf("after a retry: got sum %q, want 3", got)
	}
	if s := a.Status("broken"); s.Partitions.Succeeded != 3 || a.Partitions("broken")[0].Attempt != 1 {
		t.Errorf("got %+v, want no partition rerun with the reduce", s.Partitions)
	}

	gate := filepath.Join(dir, "gate")
	a.MustRun("job", "run", "-detach", "-id", "stopped", jobspec(t, reduceJob("stopped", 2, jobtest.WaitForFile(gate))))
	a.WaitRun("stopped", "the reduce is at the node", func(s sheaf.RunSummary) bool {
		return s.Status == sheaf.RunReducing && s.Reduce != nil && s.Reduce.State == sheaf.PartitionAssigned
	})
	a.MustRun("job", "stop", "stopped")
	if s := a.Status("stopped"); s.Status != sheaf.RunCancelled {
		t.Errorf("stopped during the reduce: got status %s, want cancelled", s.Status)
	}
}
