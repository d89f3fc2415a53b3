package results

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// A result without its tolerated partitions looked complete where it was published, and two jobs downstream.
func TestToleratedFailuresAreReportedDownstream(t *testing.T) {
	t.Parallel()
	a, to := harness.StartDev(t), t.TempDir()
	a.MustRun("job", "run", "-id", "first",
		jobspec(t, jobtest.ShellJob("first", 3, "echo x > $SHEAF_OUTPUT_OUT/all; test $SHEAF_PARTITION_INDEX != 1",
			fmt.Sprintf(`
  retry { attempts = 1 }
  failure { tolerate = 1 }
  output "out" {
    path  = "/out"
    merge = "concat"
  }
  publish { to = "file://%s" }`, to))))
	manifest, err := os.ReadFile(filepath.Join(to, "first", "manifest.json"))
	if want := `"missing_partitions": 1`; err != nil || !strings.Contains(string(manifest), want) {
		t.Errorf("got the manifest %s, %v, want one with %s", manifest, err, want)
	}
	for _, step := range []struct{ name, reads, want string }{
		{"second", "first", "the input from run first is incomplete"},
		{"third", "second", "the input derives from run first, which is incomplete"},
	} {
		r := a.Run("job", "run", "-id", step.name, "-exec", "-input", "job://"+step.reads+"/out:/in", "-output", "out:/out",
			"--", "sh", "-c", "echo x > $SHEAF_OUTPUT_OUT/all")
		if r.Code != 0 || !strings.Contains(r.Stderr, step.want) {
			t.Errorf("%s: got exit code %d and %q, want 0 and %q", step.name, r.Code, r.Stderr, step.want)
		}
	}
}
