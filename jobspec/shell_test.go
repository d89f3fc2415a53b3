package jobspec

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/sheaf"
)

// TestSeveralValuesHint: a partition of rows sees all files of an input, so INPUT/* would give it those of other groups.
func TestSeveralValuesHint(t *testing.T) {
	for want, s := range map[string]*sheaf.Split{
		"write INPUT/*":       {Glob: "*", GroupBy: "(.)"},
		`args = ["${row.f}"]`: {Rows: &sheaf.Rows{}, BatchSize: 2},
	} {
		if got := severalValuesHint(s, "row.f"); !strings.Contains(got, want) || s.Rows != nil && strings.Contains(got, "INPUT") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestResourcesBesideShell: hints suggest a resources block, and a job with shell has no task to put it in.
func TestResourcesBesideShell(t *testing.T) {
	const resources = "resources { memory = 512 }\n"
	const task = "task \"t\" {\ndriver = \"exec\"\nconfig { command = \"true\" }\n}\n"
	for body, wantErr := range map[string]string{
		"shell = \"true\"\n" + resources:                                           "",
		"shell = \"true\"\ntask \"t\" { timeout = \"1m\" }\n" + resources:          "",
		"shell = \"true\"\ntask \"t\" {\nresources { cores = 1 }\n}\n" + resources: "second resources block",
		task + resources: "resources belongs in the task",
	} {
		job, _, err := Parse(t.Context(), Source{Name: "j.hcl", Data: []byte("job \"j\" {\n" + body + "}\n")},
			Options{Drivers: schema.BuiltIn()})
		switch {
		case wantErr == "" && (err != nil || job.Task.Resources.Memory != 512<<20):
			t.Errorf("%s: got %v, want 512 MiB", body, err)
		case wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)):
			t.Errorf("%s: got %v, want %q", body, err, wantErr)
		}
	}
}
