package isolation

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestResume: tasks of other users are traced, and so are those under Landlock.
func TestResume(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		uid  int
		edit func(string) string
	}{
		{name: "users"},
		{name: "landlock", uid: nobody, edit: hidingFiles},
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
			resume := func(stdout, count string) {
				t.Helper()
				r := harness.Command{Binary: "env", Env: env}.Run("-C", project, harness.Binary, "run", "-on", "cluster", "-resume",
					"a", "b", "--", "sh", "task", "{}")
				if r.Code != 0 || r.Stdout != stdout || !strings.Contains(r.Stderr, count) || strings.Contains(r.Stderr, "warning:") {
					t.Fatalf("got %+v, want stdout %q, %q and no warning", r, stdout, count)
				}
			}
			resume("1\n2\n", "2 to run")
			resume("1\n2\n", "0 to run")
			harness.WriteFile(t, project+"/x.sh", "echo 3\n")
			resume("3\n2\n", "1 to run")
		})
	}
}
