package command

import (
	"strings"
	"testing"
)

// TestLastRemembersNamespace: `last` was looked up in the default namespace, whichever the run was submitted to.
func TestLastRemembersNamespace(t *testing.T) {
	startDev(t)
	wantOutput(t, "", "namespace", "apply", "team")
	wantOutput(t, "", "job", "run", "-namespace", "team", "-detach", "-id", "theirs", "--", "true")
	wantOutput(t, "agent job logs -namespace team theirs", "job", "wait", "last")
	wantOutput(t, "", "job", "run", "-detach", "-id", "ours", "--", "true")
	wantOutput(t, "agent job logs ours", "job", "wait", "last")
	t.Setenv("SHEAF_NAMESPACE", "team")
	wantOutput(t, "agent job logs -namespace default ours", "job", "wait", "last")
}

// TestListNamespaces: runs of several namespaces could not be told apart, and a misspelled namespace seemed empty.
func TestListNamespaces(t *testing.T) {
	startDev(t)
	wantOutput(t, "", "namespace", "apply", "team")
	wantOutput(t, "no runs yet", "job", "list", "-namespace", "team")
	wantOutput(t, "", "job", "run", "-namespace", "team", "-detach", "-id", "theirs", "--", "true")
	wantOutput(t, "NAMESPACE  ID ", "job", "list", "-namespace", "*")
	wantOutput(t, "\nteam       theirs ", "job", "list", "-namespace", "*")
	wantOutput(t, "global []", "job", "list", "-namespace", "*", "-region", "*", "-t", "{{range .}}{{.region}} [{{.error}}]{{end}}")
	for _, args := range []string{"job list", "job list -json", "job list -region *", "secret list", "standing list"} {
		got := runCLI(t.Context(), strings.Fields(args+" -namespace taem")...)
		if got.code != 0 || !strings.Contains(got.err, `namespace "taem" does not exist`) || strings.Contains(got.err, "no runs yet") {
			t.Errorf("%s: got %+v, want only a warning about the namespace", args, got)
		}
	}
}
