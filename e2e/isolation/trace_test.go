package isolation

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestResume: tasks of other users are traced. Under Landlock they are not, and give the same results with one warning.
func TestResume(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		uid      int
		edit     func(string) string
		repeated string
		warnings int
	}{
		{name: "users", repeated: "1 to run"},
		{name: "landlock", uid: nobody, edit: hidingFiles, repeated: "2 to run", warnings: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n := startNode(t, c.uid, c.edit, "")
			project := harness.TempDir(t)
			files := map[string]string{"a": "x", "b": "y", "x.sh": "echo 1", "y.sh": "echo 2", "task": "sh $(cat $1).sh"}
			for name, content := range files {
				harness.WriteFile(t, project+"/"+name, content+"\n")
			}
			home := harness.TempDir(t)
			env := slices.Concat(n.Env(), []string{"SHEAF_NAMESPACE=a", "HOME=" + home, "XDG_STATE_HOME=" + home})
			resume := func(stdout, count string, warnings int) {
				t.Helper()
				r := harness.Command{Binary: "env", Env: env}.Run("-C", project, harness.Binary, "run", "-on", "cluster", "-resume",
					"a", "b", "--", "sh", "task", "{}")
				if r.Code != 0 || r.Stdout != stdout || !strings.Contains(r.Stderr, count) ||
					strings.Count(r.Stderr, "warning:") != warnings || strings.Count(r.Stderr, "ran without a trace") != warnings {
					t.Fatalf("got %+v, want stdout %q, %q and %d warnings about the trace", r, stdout, count, warnings)
				}
			}
			resume("1\n2\n", "2 to run", c.warnings)
			resume("1\n2\n", "0 to run", 0)
			harness.WriteFile(t, project+"/x.sh", "echo 3\n")
			resume("3\n2\n", c.repeated, c.warnings)
		})
	}
}
