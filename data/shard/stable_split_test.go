package shard

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

// formatPartitions returns the partitions of a tree as strings.
func formatPartitions(t interface{ Fatal(...any) }, paths []string, rule sheaf.Split) []string {
	shards, _, err := split(oneInput, rule, tree(0, append(paths, "/in/")...), 1000)
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, s := range shards {
		all = append(all, formatShards([]sheaf.Shard{s}))
	}
	return all
}

// TestStableBatchesStay checks the guarantee that reuse depends on: adding or removing a file changes its own batch
// and at most one neighbor.
func TestStableBatchesStay(t *testing.T) {
	var paths []string
	for i := range 10_000 {
		paths = append(paths, fmt.Sprintf("/in/%05d.jpg", i*7))
	}
	rule := sheaf.Split{Glob: "/*", BatchSize: 100, Stable: true}
	before := formatPartitions(t, paths, rule)
	if n := len(before); n < 80 || n > 120 {
		t.Errorf("got %d batches, want 80 to 120", n)
	}
	rapid.Check(t, func(t *rapid.T) {
		pos := rapid.IntRange(0, len(paths)-1).Draw(t, "at")
		changed := slices.Clone(paths)
		if rapid.Bool().Draw(t, "remove") {
			changed = slices.Delete(changed, pos, pos+1)
		} else {
			changed = append(changed, fmt.Sprintf("/in/%05d.jpg", pos*7+rapid.IntRange(1, 6).Draw(t, "new")))
		}
		after := formatPartitions(t, changed, rule)
		added := slices.DeleteFunc(slices.Clone(after), func(s string) bool { return slices.Contains(before, s) })
		if len(added) > 2 {
			t.Fatalf("got %d new batches, want at most 2", len(added))
		}
	})
}

// TestStableCutsAreFixed checks fixed values: the cuts must stay the same as in earlier runs.
func TestStableCutsAreFixed(t *testing.T) {
	if got := pathHash(pathHash(0, "/in/a.jpg"), "/in/b"); got != 0xf8b3fae2d7c35ed2 {
		t.Errorf("got the hash %#x, want that of earlier releases", got)
	}
}
