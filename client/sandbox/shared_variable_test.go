package sandbox

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestSharedVariableIsNotSet: columns n and N failed the job. Neither may get their variable: it could be the wrong one.
func TestSharedVariableIsNotSet(t *testing.T) {
	j := job(func(j *sheaf.Job) {
		j.Split = &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"n", "N", "id"}}}
		j.Task.Config = map[string]any{"args": []any{"${row.n}", "${row.N}"}}
	})
	args, env := expand(t, j, &sheaf.Shard{Key: sheaf.RowKey([]string{"1", "2", "a"})})
	shared := strings.Contains(strings.Join(env, " "), "SHEAF_ROW_N=")
	if !slices.Equal(args, []string{"1", "2"}) || !slices.Contains(env, "SHEAF_ROW_ID=a") || shared {
		t.Errorf("got %q with %q, want 1 and 2, with SHEAF_ROW_ID and without SHEAF_ROW_N", args, env)
	}
}
