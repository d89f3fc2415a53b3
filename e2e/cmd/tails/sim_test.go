package main

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"math"
	"slices"
	"testing"
)

// TestTarget checks the target for a few seeds; `go run ./e2e/cmd/tails` shows more.
func TestTarget(t *testing.T) {
	var all [][]outcome
	for m := range backups + 1 {
		all = append(all, simulations(loads[0], m, map[int]int{noMitigation: 1, retract: 1, backups: 3}[m]))
	}
	// With this seed, a second attempt is very slow as well.
	both := simulate(setup{nodes: nodes, slots: 1, tasks: tasks, mitigation: backups, seed: 15, load: loads[0]})
	if all[backups] = append(all[backups], both); both.abandoned == 0 {
		t.Error("got no abandoned backup, want one")
	}
	for m, list := range all {
		for i := range list {
			o := &list[i]
			if o.backups > 0 != (m == backups) || o.ratio() < 1 || len(o.etas) == 0 {
				t.Errorf("%s, simulation %d: got %d backups, %.3f times the ideal and %d ETAs",
					mitigationNames[m], i+1, o.backups, o.ratio(), len(o.etas))
			}
		}
	}
	without, _ := medianAndMax(all[noMitigation], (*outcome).ratio)
	_, with := medianAndMax(all[backups], (*outcome).ratio)
	_, total := medianAndMax(all[backups], (*outcome).totalWork)
	_, extra := medianAndMax(all[backups], (*outcome).pairedShare)
	if with > makespanTarget || extra > duplicateWorkTarget || total > 1+duplicateWorkTarget || with > without {
		t.Errorf("got %.3f times the ideal, %.1f %% duplicate and %.3f times the total work (%.3f without backups), want the targets met",
			with, extra*100, total, without)
	}
	for d := xml.NewDecoder(bytes.NewReader(draw(all))); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("the plot: %v", err)
		}
	}
}

// TestSimulationIsExact: the run time of a single slot equals the sum of its attempts' durations.
func TestSimulationIsExact(t *testing.T) {
	o := simulate(setup{nodes: 1, slots: 1, tasks: 50, mitigation: backups, seed: 1, load: loads[0]})
	if math.Abs(o.makespan-o.committed) > 1 || o.wasted != 0 || o.backups != 0 {
		t.Errorf("one node: got makespan %v for %v of work and %d backups, want no gaps and no backups", o.makespan, o.committed, o.backups)
	}
}

// TestLargestFirst: if partitions take time in proportion to their size, the run ends near the ideal schedule only if
// the largest go first.
func TestLargestFirst(t *testing.T) {
	l := loads[slices.IndexFunc(loads, func(l load) bool { return l.size != nil })]
	_, with := medianAndMax(simulations(l, largestFirst, 2), (*outcome).ratio)
	without, _ := medianAndMax(simulations(l, backups, 2), (*outcome).ratio)
	if with > makespanTarget || with > without {
		t.Errorf("got %.3f times the ideal at worst, want the target met and less than %.3f without ordering", with, without)
	}
}
