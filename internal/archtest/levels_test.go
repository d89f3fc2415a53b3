package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

// replayingPackages run inside the state machine, or generate and store old logs.
var replayingPackages = []string{
	"internal/level", "server/fsm", "server/state", "server/match", "server/simtest", "server/consensus", "e2e",
}

// TestNoLevelsBelowTheFloor: only code that replays old logs may name a level up to the floor. Elsewhere such a comparison is always true.
func TestNoLevelsBelowTheFloor(t *testing.T) {
	root, files := tracked(t)
	declarations, err := os.ReadFile(filepath.Join(root, "internal/level/level.go"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, m := range regexp.MustCompile(`(?m)^\t(\w+) += (\d+) `).FindAllStringSubmatch(string(declarations), -1) {
		if n, _ := strconv.Atoi(m[2]); n <= level.Floor {
			names = append(names, m[1])
		}
	}
	if len(names) != level.Floor+1 {
		t.Fatalf("got the levels %v, want all up to %d", names, level.Floor)
	}
	oldLevel := regexp.MustCompile(`\blevel\.(` + strings.Join(names, "|") + `)\b`)
	for _, f := range files {
		isExempt := slices.ContainsFunc(replayingPackages, func(p string) bool { return within(f, p) })
		if isExempt || !strings.HasSuffix(f, ".go") || strings.HasSuffix(f, "_test.go") {
			continue
		}
		source, _ := os.ReadFile(filepath.Join(root, f)) // it may have been deleted
		if name := oldLevel.Find(source); name != nil {
			t.Errorf("%s: got %s, want no level up to the floor: delete the check", f, name)
		}
	}
}
