package shard

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestIncompleteGroups(t *testing.T) {
	for sizes, want := range map[string]string{"221": `"/in/c_0"`, "12": `"/in/a_0"`, "4434": `"/in/c_0"`,
		"22": "", "112": "", "35": "", "1234": "", "223": "", "991": ""} {
		var paths []string
		for i, size := range sizes {
			for n := range size - '0' {
				paths = append(paths, fmt.Sprintf("/in/%c_%d", 'a'+i, n))
			}
		}
		_, stats, err := split(oneInput, sheaf.Split{Glob: "/*", GroupBy: "(.)_"}, tree(0, paths...), 10)
		if got := strings.Join(stats.Warnings, "\n"); err != nil || !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("groups of %s: got %q, %v, want %q", sizes, got, err, want)
		}
	}
}
