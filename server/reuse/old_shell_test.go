package reuse

import (
	"testing"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestOldShellOutputs: only those that links or an ignored failure may have falsified are made once more.
func TestOldShellOutputs(t *testing.T) {
	for _, c := range []struct {
		script, name string
		wantReuse    bool
	}{
		{`echo "$(zcat texts/a.gz | wc -w)"`, sheaf.ShellName, false},
		{"find texts -type f", sheaf.ShellName, false},
		{"tar cf out/all.tar ./texts", sheaf.ShellName, false},
		{"wc -w texts/*.txt", sheaf.ShellName, true},
		{"find texts -type f", "sh", true},
	} {
		job := &sheaf.Job{Inputs: []sheaf.Input{{Name: "texts"}},
			Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "bash", "args": []any{"-c", c.script, c.name}}}}
		if got := Key(&state.Run{Job: job}) == Key(&state.Run{Job: job, HasDefaults: true}); got != c.wantReuse {
			t.Errorf("%s as %s: got reuse %t, want %t", c.script, c.name, got, c.wantReuse)
		}
	}
}
