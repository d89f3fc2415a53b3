package nodefiles

import "testing"

// TestInherited: the digest covers the inherited variables and functions that the command line names, directly or not.
func TestInherited(t *testing.T) {
	digest := func(env ...string) [32]byte {
		task := newTask(t.TempDir(), "bash", "-c", "echo $A $API_KEY; f")
		task.Sources.TaskEnv = append(env, "A=1", "B=1", "C=1", "API_KEY=1")
		return readCommand(t, task).Digest
	}
	const f, g = "BASH_FUNC_f%%=() { g; }", "BASH_FUNC_g%%=() { echo $B; }"
	for change, counts := range map[string]bool{"A=2": true, "B=2": true, "C=2": false, "API_KEY=2": false,
		"BASH_FUNC_h%%=() { :; }": false} {
		if got := digest(change, f, g) != digest(f, g); got != counts {
			t.Errorf("%s: got a change %t, want %t", change, got, counts)
		}
	}
	if digest(f, "BASH_FUNC_g%%=() { echo $B $B; }") == digest(f, g) {
		t.Error("got the same digest for another function, want a change")
	}
}
