package simtest

import (
	"flag"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

var (
	seeds = flag.Int("seeds", 200, "how many seeds TestSeeds runs")
	seed  = flag.Int64("seed", -1, "the one seed that TestSeeds runs")
)

// progressInterval is the number of seeds between two lines of progress, so that only long campaigns print any.
const progressInterval = 500

// TestSeeds runs many simulations, each of which checks itself after every command.
func TestSeeds(t *testing.T) {
	first, n := seeded.Shift(0), *seeds
	if *seed >= 0 {
		first, n = uint64(*seed), 1
	}
	var all Outcome
	for s := first; s < first+uint64(n); s++ {
		out, err := Run(s)
		if err != nil {
			t.Fatal(err)
		}
		if out.Commands < minCommands || out.Crashes < 1 || out.Duplicates < 1 {
			t.Fatalf("seed %d: got %+v, want enough commands, a crash and a duplicate", s, out)
		}
		if p, ok := out.History.Linearizable(); !ok {
			t.Fatalf("seed %d: the history of partition %s is not linearizable", s, p)
		}
		all.Commands += out.Commands
		all.Commits += out.Commits
		all.Merges += out.Merges
		all.Reduces += out.Reduces
		all.Crashes += out.Crashes
		all.Duplicates += out.Duplicates
		all.Losses += out.Losses
		all.Backups += out.Backups
		all.Retracted += out.Retracted
		all.Retries += out.Retries
		all.Invalidated += out.Invalidated
		all.Restores += out.Restores
		all.Changes += out.Changes
		all.Bounded += out.Bounded
		all.Limited += out.Limited
		all.Ops += out.Ops
		all.Grown += out.Grown
		all.Unblocked += out.Unblocked
		all.Reused += out.Reused
		all.Unchanged += out.Unchanged
		all.Published += out.Published
		all.Inherited += out.Inherited
		all.Vanished += out.Vanished
		all.Pushed += out.Pushed
		all.Saved += out.Saved
		all.Charged += out.Charged
		all.Copied += out.Copied
		all.Protected += out.Protected
		all.Waived += out.Waived
		all.Shed += out.Shed
		if done := s - first + 1; done%progressInterval == 0 {
			t.Logf("%d of %d seeds", done, n)
		}
	}
	t.Logf(
		"%d seeds: %d commands, %d commits, %d merges, %d crashes, %d duplicates, %d losses, %d backups, "+
			"%d retracted, %d retries, %d invalidated, %d restores, %d changes, %d bounded placements, "+
			"%d on given nodes, %d unblocked, %d reused, %d results unchanged, %d published, %d of them begun by an earlier attempt",
		n, all.Commands, all.Commits, all.Merges, all.Crashes, all.Duplicates, all.Losses, all.Backups, all.Retracted, all.Retries,
		all.Invalidated, all.Restores, all.Changes, all.Bounded, all.Ops, all.Unblocked, all.Reused, all.Unchanged, all.Published,
		all.Inherited)
	t.Logf("%d transient clients, %d pushed results, %d checkpoints, %d placements under a limit", all.Vanished, all.Pushed, all.Saved,
		all.Limited)
	t.Logf("%d copies, %d protected runs, %d waivers, %d evictions", all.Copied, all.Protected, all.Waived, all.Shed)
	if *seed < 0 {
		for label, n := range map[string]int{"commits": all.Commits, "merges": all.Merges, "reduces": all.Reduces, "losses": all.Losses,
			"backups": all.Backups, "retractions": all.Retracted, "retries": all.Retries, "invalidations": all.Invalidated,
			"restores": all.Restores, "growth of memory": all.Grown,
			"changes": all.Changes, "bounded placements": all.Bounded, "placements on given nodes": all.Ops,
			"unblocked runs": all.Unblocked, "placements under a limit": all.Limited,
			"reused outputs": all.Reused, "unchanged results": all.Unchanged, "results published": all.Published,
			"publications inherited": all.Inherited, "pushed results": all.Pushed, "checkpoints": all.Saved,
			"runs with usage": all.Charged, "copies": all.Copied, "protected runs": all.Protected, "waivers": all.Waived,
			"evictions": all.Shed} {
			if n == 0 {
				t.Errorf("got no %s in any seed, want some", label)
			}
		}
	}
}
