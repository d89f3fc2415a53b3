package shard

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestArchivedWarning: a plan gave no warning of objects whose partitions would fail. Only those that are used count.
func TestArchivedWarning(t *testing.T) {
	list := tree(0, "/in/a.csv", "/in/old.csv", "/in/old/b.csv")
	for i, e := range list {
		list[i].Archived = e.Kind == sheaf.EntryFile && strings.Contains(e.Path, "old")
	}
	for glob, want := range map[string]string{
		"/*.csv": `1 object is archived and cannot be read unless restored: "/in/old.csv"`,
		"/*":     `2 objects are archived and cannot be read unless restored: "/in/old.csv", "/in/old/b.csv"`,
		"/a.*":   "",
	} {
		_, stats, err := split(oneInput, sheaf.Split{Glob: glob, BatchSize: 1}, list, len(list))
		if got, _, _ := strings.Cut(strings.Join(stats.Warnings, "\n"), ";"); err != nil || got != want {
			t.Errorf("%s: got %q (%v), want %q", glob, got, err, want)
		}
	}
}
