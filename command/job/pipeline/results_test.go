package pipeline

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// TestWarningWithoutResults: with -only, the warning denied that a job with an intermediate output has any.
func TestWarningWithoutResults(t *testing.T) {
	for want, outputs := range map[string][]sheaf.Output{
		"no job has an output": nil,
		"are all intermediate": {{Name: "clean", Intermediate: true}},
		"":                     {{Name: "clean", Intermediate: true}, {Name: "report"}},
	} {
		var stderr strings.Builder
		_, err := findWriters(&output.UI{Stderr: &stderr}, []*sheaf.Job{{Name: "first"}, {Name: "second", Outputs: outputs}})
		if got := stderr.String(); err != nil || !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%+v: got %q, %v, want %q", outputs, got, err, want)
		}
	}
}
