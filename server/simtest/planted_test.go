package simtest

import (
	"os/exec"
	"strings"
	"testing"
)

// TestPlantedFaultsAreFound runs the simulation with bugs planted in the state machine, and expects it to fail:
// otherwise its success would prove nothing.
func TestPlantedFaultsAreFound(t *testing.T) {
	for _, c := range []struct{ tag, finding string }{
		{"planted_nofence", "may not commit"},
		{"planted_doublecount", "different ones were reported"},
		{"planted_nopush", "counts before a lasting client has it"},
		{"planted_stalequota", "exceeds its limit"},
		{"planted_lostrelease", "after 300 s without faults"},
	} {
		t.Run(c.tag, func(t *testing.T) {
			out, err := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-ldflags=-w", "-tags", c.tag, "-run", "^TestSeeds$",
				"-seeds", "200", ".").CombinedOutput()
			if err == nil {
				t.Fatalf("got no violation in 200 seeds, want one:\n%s", out)
			}
			if data := string(out); !strings.Contains(data, c.finding) || !strings.Contains(data, "-run TestSeeds -seed ") {
				t.Fatalf("got\n%s\nwant %q and the seed", out, c.finding)
			}
		})
	}
}
