package level

import (
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestForJob has the settings whose level depends on another one. TestEveryFieldHasADecision in jobspec has each field alone.
func TestForJob(t *testing.T) {
	join := &sheaf.Combine{Kind: "join"}
	for name, c := range map[string]struct {
		split *sheaf.Split
		want  int
	}{
		"no split":                {nil, First},
		"a join":                  {&sheaf.Split{Combine: join}, First},
		"a join that drops":       {&sheaf.Split{Combine: join, GroupRest: sheaf.GroupRestDrop}, Defaults},
		"groups that drop":        {&sheaf.Split{GroupBy: "(.)", GroupRest: sheaf.GroupRestDrop}, First},
		"skip_hidden with a glob": {&sheaf.Split{Glob: "**", SkipHidden: true}, First},
		"skip_hidden with a join": {&sheaf.Split{Combine: join, SkipHidden: true}, Defaults},
		"header = 1":              {&sheaf.Split{Header: 1}, First},
		"header = 0":              {&sheaf.Split{NoHeader: true}, Defaults},
	} {
		if got, feature := ForJob(&sheaf.Job{Split: c.split}); got != c.want || (feature == "") != (got == First) {
			t.Errorf("%s: got level %d for %q, want %d", name, got, feature, c.want)
		}
	}
}
