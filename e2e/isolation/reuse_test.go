package isolation

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// plan returns what namespace b learns from the plan of a job with reuse.
func (n *node) plan(file string) string {
	r := n.Run("-namespace", "b", "job", "plan", "-diff", file)
	return r.Stdout + r.Stderr
}

// wantReused runs a job in namespace b, and checks whether its only partition is reused.
func (n *node) wantReused(t *testing.T, when, file string, want bool) {
	t.Helper()
	r := n.Run("-namespace", "b", "job", "run", file)
	if out := r.Stdout + r.Stderr; r.Code != 0 || strings.Contains(out, "1 reused") != want {
		t.Errorf("%s: got exit code %d and %q, want it reused: %t", when, r.Code, out, want)
	}
}

// checkReuseReasons: what reuse compares must not tell a namespace which files the agent has.
func (n *node) checkReuseReasons(t *testing.T, visible bool) {
	dir := "/lib/" + filepath.Base(n.srv) + "/server/"
	file := jobFile(t, fmt.Sprintf("ls /srv%s || true; cat /srv%[1]sadded || true", dir), "", "reuse = true")
	n.wantReused(t, "at first", file, false)
	harness.WriteFile(t, n.srv+dir+"added", "")
	if got := n.plan(file); strings.Contains(got, "server/added") != visible {
		t.Errorf("got the plan %q, want the agent's new file in it: %t", got, visible)
	}
	n.wantReused(t, "after the agent got a file", file, !visible)
}

// TestReuseAsUser: the files of the node are compared with the permissions of the namespace's user.
func TestReuseAsUser(t *testing.T) {
	t.Parallel()
	n := startNode(t, 0, nil, "")
	data := n.srv + "/data/"
	for _, name := range []string{"public", "secret", "private/old"} {
		harness.WriteFile(t, data+name, "old\n")
	}
	check(t, os.Chmod(data+"public", 0o644), os.Chmod(data+"secret", 0o600), os.Chmod(data+"private", 0o700))
	file := jobFile(t, `cd /srv/data; cat public; cat secret private/old private/new || true; ls private || true
ls /tmp /var/tmp; touch /tmp/own /var/tmp/own`, "", "reuse = true")
	n.wantReused(t, "at first", file, false)
	n.wantReused(t, "without an edit", file, true)

	for _, name := range []string{"private/old", "private/new", "private/unnamed"} {
		harness.WriteFile(t, data+name, "new\n")
	}
	if got := n.plan(file); strings.Contains(got, "private") {
		t.Errorf("got the plan %q, want nothing about a directory that the user cannot read", got)
	}
	n.wantReused(t, "after edits in a private directory", file, true)

	harness.WriteFile(t, data+"public", "new\n")
	if got, want := n.plan(file), `"/srv/data/public" changed`; !strings.Contains(got, want) {
		t.Errorf("got the plan %q, want %q", got, want)
	}
	if got := n.run("b", file); !strings.Contains(got, "new\n") || strings.Contains(got, "old\n") {
		t.Errorf("got the log %q, want only the new content", got)
	}

	check(t, os.Chmod(data+"secret", 0o644))
	n.wantReused(t, "after a file became readable", file, false)
}

// TestReuseBehindNewLink: a link that replaces a traced directory must not let the comparison list the agent's files.
func TestReuseBehindNewLink(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(string) string{"users": nil, "mounts": withoutUsers} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startNode(t, 0, edit, "")
			dir, agentDir := n.srv+"/data/dir", "/lib/"+filepath.Base(n.srv)
			harness.WriteFile(t, n.srv+agentDir+"/server/0-treasure", "")
			check(t, os.MkdirAll(dir+"/server", 0o755))
			file := jobFile(t, "ls /srv/data/dir/server", "", "reuse = true")
			n.wantReused(t, "at first", file, false)
			check(t, os.RemoveAll(dir), os.Symlink("/srv"+agentDir, dir))
			if got := n.plan(file); strings.Contains(got, "treasure") || !strings.Contains(got, "/srv/data/dir") {
				t.Errorf("got the plan %q, want a difference without the names of the agent's files", got)
			}
		})
	}
}
