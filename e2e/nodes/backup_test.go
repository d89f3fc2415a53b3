package nodes

import (
	"fmt"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// TestBackup: a partition that hangs on one node is completed by another, and committed once.
func TestBackup(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 2)
	const n, slow = 12, 5
	f.Server.MustRun("job", "run", "-q", "-id", "r",
		jobspec(t, jobtest.ShellJob("tail", n,
			fmt.Sprintf(`if [ $SHEAF_PARTITION_INDEX = %d ] && [ $SHEAF_ATTEMPT = 1 ]; then sleep 1000; fi
echo "said by $SHEAF_PARTITION_INDEX"
echo "attempt $SHEAF_ATTEMPT" > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX`, slow), `
  backups = true
  output "out" {
    path = "/out"
  }
`)))
	out := filepath.Join(t.TempDir(), "result")
	f.Server.MustRun("job", "results", "-o", out, "r")
	output := ""
	for _, p := range f.Server.Partitions("r") {
		// On an overloaded machine, other partitions may hang long enough, too.
		if p.State != sheaf.PartitionSucceeded || p.Index == slow && p.Attempt == 1 || p.Failures != 0 || p.Losses != 0 {
			t.Errorf("partition %d: got %+v, want a success without failures or losses, by a backup if it hangs", p.Index, p)
		}
		if got, want := read(t, out, "outputs", "out", strconv.Itoa(p.Index)), fmt.Sprintf("attempt %d\n", p.Attempt); got != want {
			t.Errorf("partition %d: want the output of attempt %d, got %q", p.Index, p.Attempt, got)
		}
		output += fmt.Sprintf("said by %d\n", p.Index)
	}
	if got := read(t, out, "stdout"); got != output {
		t.Errorf("got stdout %q, want %q", got, output)
	}
}
