package command

import "testing"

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
