package isolation

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestJoinTokenIsHidden: a task read the token of its transient client, and with it the jobs and secrets of the token's other namespaces.
func TestJoinTokenIsHidden(t *testing.T) {
	t.Parallel()
	n := startNode(t, 0, nil, "")
	team := newToken(t, n.Agent, "team", `namespace "a" { policy = "write" }`)
	for i, c := range []struct {
		isRoot   bool
		argument string // FILE stands for the token's
	}{{false, "FILE"}, {false, "-"}, {false, "/dev/stdin"}, {true, "FILE"}} {
		dir, pool := harness.TempDir(t), fmt.Sprint("spot", i)
		file := dir + "/token"
		harness.WriteFile(t, file, n.JoinToken(pool, "-namespace", "a,b"))
		harness.WriteFile(t, dir+"/data", "readable\n")
		stdin, err := os.Open(file)
		check(t, err)
		client := harness.SpawnTransient(t, func(cmd *exec.Cmd) {
			if cmd.Stdin = stdin; c.isRoot {
				cmd.SysProcAttr = nil
			}
		}, "-token-file", strings.Replace(c.argument, "FILE", file, 1)).WaitReady()
		check(t, stdin.Close())

		onClient := fmt.Sprintf("constraint {\nattribute = \"${node.name}\"\nvalue = %q\n}", client.Name)
		job := jobFile(t, fmt.Sprintf("cd %s; cat token 2>/dev/null || true; cat data", dir), "", onClient)
		n.MustRun("-token", team, "-namespace", "a", "job", "run", "-id", pool, job)
		if got := logPrefix.ReplaceAllString(n.MustRun("-namespace", "a", "job", "logs", pool), ""); got != "readable\n" {
			t.Errorf("%+v: got %q, want only the file beside the token", c, got)
		}
		check(t, client.Stop())
	}
}
