package pipeline

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestSelect(t *testing.T) {
	jobs := []*sheaf.Job{{Name: "fetch"}, {Name: "other"}, {Name: "count", After: []string{"fetch"}},
		{Name: "report", After: []string{"count"}}}
	for only, want := range map[string][]string{
		"":            {"fetch", "other", "count", "report"},
		"fetch":       {"fetch"},
		"report":      {"fetch", "count", "report"},
		"count other": {"fetch", "other", "count"},
	} {
		selected, err := Select(jobs, strings.Fields(only))
		var got []string
		for _, job := range selected {
			got = append(got, job.Name)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("-only %q: got %q, %v; want %q", only, got, err, want)
		}
	}
	for only, want := range map[string]string{"reprot": `did you mean "report"?`, "unrelated": `its jobs are ["fetch"`} {
		if _, err := Select(jobs, []string{only}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("-only %q: got %v, want an error with %q", only, err, want)
		}
	}
}
