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
			out := failWith(t, c.fault, "-run", "^TestSeeds$", "-seeds", "200", ".")
			if !strings.Contains(out, c.finding) || !strings.Contains(out, "-run TestSeeds -seed ") {
				t.Fatalf("got\n%s\nwant %q and the seed", out, c.finding)
			}
		})
	}
	for fault, finding := range map[string]string{
		"anyinput":       "has not read the present input",
		"latesearch":     "may be placed without its input",
		"keepoutdated":   "continues with an outdated input",
		"keepcandidates": "keeps an output that it has not reused",
	} {
		t.Run(fault, func(t *testing.T) {
			if out := failWith(t, fault, "-run", "^TestStages$", "../fsm"); !strings.Contains(out, finding) {
				t.Fatalf("got\n%s\nwant %q", out, finding)
			}
		})
	}
}

// failWith runs a test that must fail because of a planted fault, and returns its output.
func failWith(t *testing.T, fault string, args ...string) string {
	cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-ldflags=-w", "-tags", "planted", "-count=1")
	cmd.Args, cmd.Env = append(cmd.Args, args...), append(cmd.Environ(), "SHEAF_PLANTED_FAULT="+fault)
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Fatalf("got no violation, want one:\n%s", out)
	}
	return string(out)
}
