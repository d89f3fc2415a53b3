package isolation

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestJoinTokenIsHidden: a task read the token of its transient client or of another pool, and with it the jobs and secrets of other
// namespaces.
func TestJoinTokenIsHidden(t *testing.T) {
	t.Parallel()
	n := startNode(t, 0, nil, "")
	team := newToken(t, n.Agent, "team", `namespace "a" { policy = "write" }`)
	for i, c := range []struct {
		isRoot   bool
		argument string // FILE stands for the token's
		own      string // the directory of that file, and of the client
		other    string // the directory of another pool's token
	}{
		{false, "FILE", "shared/sheaf-pools/own", "shared/sheaf-pools/other"},
		{false, "-", ".", ".local/state/sheaf-pools/other"},
		{false, "/dev/stdin", ".", "state/sheaf-pools/other"},
		{true, "FILE", ".local/state/sheaf-pools/own", ".local/state/sheaf-pools/other"},
	} {
		dir, pool := harness.TempDir(t), fmt.Sprint("spot", i)
		file := filepath.Join(dir, c.own, "token")
		harness.WriteFile(t, filepath.Join(dir, c.other, "token"), "of another pool\n")
		harness.WriteFile(t, file, n.JoinToken(pool, "-namespace", "a,b"))
		harness.WriteFile(t, dir+"/data", "readable\n")
		stdin, err := os.Open(file)
		check(t, err)
		client := harness.SpawnTransient(t, func(cmd *exec.Cmd) {
			cmd.Dir, cmd.Stdin, cmd.Env = filepath.Dir(file), stdin, append(cmd.Env, "HOME="+dir, "XDG_STATE_HOME="+dir+"/state")
			if c.isRoot {
				cmd.SysProcAttr = nil
			}
		}, "-token-file", strings.Replace(c.argument, "FILE", file, 1)).WaitReady()
		check(t, stdin.Close())

		onClient := fmt.Sprintf("constraint {\nattribute = \"${node.name}\"\nvalue = %q\n}", client.Name)
		job := jobFile(t, fmt.Sprintf("cd %s; cat %s/token %s/token 2>/dev/null || true; cat data", dir, c.own, c.other), "", onClient)
		n.MustRun("-token", team, "-namespace", "a", "job", "run", "-id", pool, job)
		if got := logPrefix.ReplaceAllString(n.MustRun("-namespace", "a", "job", "logs", pool), ""); got != "readable\n" {
			t.Errorf("%+v: got %q, want only the file beside the token", c, got)
		}
		check(t, client.Stop())
	}
}
