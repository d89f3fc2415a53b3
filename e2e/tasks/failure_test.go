package tasks

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

const quickRetry = `retry {
    attempts = 3
    delay    = "10ms"
  }`

// TestRetries: one of five partitions fails twice and succeeds on its third attempt, while the others run once.
func TestRetries(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	attempts := t.TempDir()
	script := `echo try >> ` + attempts + `/$SHEAF_PARTITION_INDEX
        if [ $SHEAF_PARTITION_INDEX = 3 ] && [ $SHEAF_ATTEMPT -lt 3 ]; then echo not yet >&2; exit 7; fi`
	a.MustRun("job", "run", "-id", "retries", jobspec(t, jobtest.ShellJob("retries", 5, script, quickRetry)))
	for _, p := range a.Partitions("retries") {
		want := 1
		if p.Index == 3 {
			want = 3
		}
		if got := strings.Count(read(t, attempts, fmt.Sprint(p.Index)), "try"); got != want || p.State != sheaf.PartitionSucceeded ||
			p.Attempt != uint32(want) {
			t.Errorf("partition %d: got %d starts, state %s and attempt %d, want %d starts", p.Index, got, p.State, p.Attempt, want)
		}
	}
}

const poisonScript = `if [ $SHEAF_PARTITION_INDEX = 4 ]; then echo the input is poison >&2; exit 9; fi
        echo result of $SHEAF_PARTITION_INDEX > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX.txt`

// TestPoison: a partition that always fails ends the run with exit code 3. Its stderr is shown and the others' outputs
// are kept. With tolerate = 1, the run succeeds.
func TestPoison(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	for _, c := range []struct {
		name, failure string
		code          int
		status        sheaf.RunStatus
	}{
		{"poison", "", 3, sheaf.RunFailed},
		{"tolerated", "failure {\n tolerate = 1\n }", 0, sheaf.RunSucceeded},
	} {
		t.Run(c.name, func(t *testing.T) {
			out := filepath.Join(t.TempDir(), "result")
			r := a.Run("job", "run", "-id", c.name, "-o", out,
				jobspec(t, jobtest.ShellJob(c.name, 10, poisonScript, quickRetry+"\n"+jobtest.OutBlock+"\n"+c.failure)))
			if r.Code != c.code {
				t.Fatalf("got exit code %d, want %d:\n%s", r.Code, c.code, r.Stderr)
			}
			if !strings.Contains(r.Stderr, "the input is poison") {
				t.Errorf("got\n%s\nwant the partition's stderr", r.Stderr)
			}
			s := a.Status(c.name)
			if s.Status != c.status || s.Partitions.Succeeded != 9 || s.Partitions.Failed != 1 {
				t.Errorf("got %+v, want 9 succeeded and 1 failed", s.RunStub)
			}
			for i := range 10 {
				path := filepath.Join(out, "outputs", "out", fmt.Sprintf("%d.txt", i))
				if i == 4 {
					if _, err := os.Stat(path); err == nil {
						t.Errorf("the failed partition has an output")
					}
					continue
				}
				if got := read(t, path); got != fmt.Sprintf("result of %d\n", i) {
					t.Errorf("partition %d: got %q, want its own result", i, got)
				}
			}
			if p := a.Partitions(c.name)[4]; p.Attempt != 3 || p.ExitCode == nil || *p.ExitCode != 9 {
				t.Errorf("got %+v, want attempt 3 with exit code 9", p)
			}
		})
	}
}
