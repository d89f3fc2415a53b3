package regions

import (
	"flag"
	"os/exec"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

var (
	from  = flag.Uint64("from", firstCopyingSeed, "the first seed that TestSeeds runs")
	seeds = flag.Int("seeds", 100, "how many seeds TestSeeds runs")
	seed  = flag.Int64("seed", -1, "the one seed that TestSeeds runs")
)

// TestSeeds runs many simulations, each of which checks itself after every command.
func TestSeeds(t *testing.T) {
	first, n := seeded.Shift(*from), *seeds
	if *seed >= 0 {
		first, n = uint64(*seed), 1
	}
	var all Outcome
	for s := first; s < first+uint64(n); s++ {
		out, err := Run(s)
		if err != nil {
			t.Fatal(err)
		}
		all.Commands += out.Commands
		all.Commits += out.Commits
		all.Cuts += out.Cuts
		all.Crashes += out.Crashes
		all.Restores += out.Restores
		all.Silent += out.Silent
		all.Moved += out.Moved
		all.ReusedIDs += out.ReusedIDs
		all.Listed += out.Listed
		all.Retries += out.Retries
		all.Replaced += out.Replaced
		all.Corrupted += out.Corrupted
		all.Destroyed += out.Destroyed
	}
	t.Logf("%d seeds: %+v", n, all)
	if *seed < 0 && min(all.Commits, all.Silent, all.Moved, all.Restores, all.ReusedIDs, all.Listed,
		all.Retries, all.Replaced, all.Corrupted, all.Destroyed) == 0 {
		t.Error("got a kind of event that never happened, want all of them covered")
	}
}

// TestBlockedRegions runs simulations in which fixed shares are freed at any moment.
func TestBlockedRegions(t *testing.T) {
	blocked := 0
	for s := range uint64(15) {
		out, err := Run(firstBlockingSeed + s)
		if err != nil {
			t.Fatal(err)
		}
		blocked += out.Blocked
	}
	if blocked == 0 {
		t.Error("got no blocked region, want some")
	}
}

// TestFormerFailures runs seeds outside those of TestSeeds that have found faults.
func TestFormerFailures(t *testing.T) {
	for seed, fault := range map[uint64]string{
		245: "a home killed attempts in the share of another home's run with the same ID",
		664: "a run waited forever after the last region that could prepare it was removed",
	} {
		if _, err := Run(seed); err != nil {
			t.Errorf("%s: got %v, want no violation", fault, err)
		}
	}
}

// TestPlantedFaultsAreFound runs the simulation with planted faults, and expects it to fail. Some take many seeds, so it
// begins shortly before one that finds them.
func TestPlantedFaultsAreFound(t *testing.T) {
	for _, c := range []struct{ fault, from, finding string }{
		{"nofence", "0", "its home has committed"},
		{"noepoch", "125", "without faults"},
		{"early", "0", "counts as silent"},
	} {
		t.Run(c.fault, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-ldflags=-w", "-tags", "planted", "-count=1",
				"-run", "^TestSeeds$", "-from", c.from, "-seeds", "300", ".")
			cmd.Env = append(cmd.Environ(), "SHEAF_PLANTED_FAULT="+c.fault)
			out, err := cmd.CombinedOutput()
			if err == nil {
				t.Fatalf("got no violation in 300 seeds, want one:\n%s", out)
			}
			if text := string(out); !strings.Contains(text, c.finding) || !strings.Contains(text, "-run TestSeeds -seed ") {
				t.Fatalf("got\n%s\nwant %q and the seed", out, c.finding)
			}
		})
	}
}
