package simtest

import (
	"os/exec"
	"strings"
	"testing"
)

// TestPlantedFaultsAreFound runs the simulation with bugs planted in the state machine, and expects it to fail:
// otherwise its success would prove nothing.
func TestPlantedFaultsAreFound(t *testing.T) {
	for _, c := range []struct{ fault, finding string }{
		{"nofence", "may not commit"},
		{"doublecount", "different ones were reported"},
		{"nopush", "counts before a lasting client has it"},
		{"stalequota", "exceeds its limit"},
		{"lostrelease", "after 300 s without faults"},
		{"nosync", "has no synced copy"},
		{"stalecopy", "has no synced copy"},
		{"evictretry", "after an eviction"},
	} {
		t.Run(c.fault, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-ldflags=-w", "-tags", "planted", "-count=1",
				"-run", "^TestSeeds$", "-seeds", "200", ".")
			cmd.Env = append(cmd.Environ(), "SHEAF_PLANTED_FAULT="+c.fault)
			out, err := cmd.CombinedOutput()
			if err == nil {
				t.Fatalf("got no violation in 200 seeds, want one:\n%s", out)
			}
			if data := string(out); !strings.Contains(data, c.finding) || !strings.Contains(data, "-run TestSeeds -seed ") {
				t.Fatalf("got\n%s\nwant %q and the seed", out, c.finding)
			}
		})
	}
}
