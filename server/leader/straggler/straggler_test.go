package straggler_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/server/leader/straggler"
	"github.com/sheaf-run/agent/sheaf"
)

// newSketch returns a sketch of durations in ms.
func newSketch(ms ...uint32) *straggler.Sketch {
	s := &straggler.Sketch{}
	for _, d := range ms {
		s.Add(d)
	}
	return s
}

func times(n int, ms uint32) []uint32 { return slices.Repeat([]uint32{ms}, n) }

func running(node string, partition int, age time.Duration) straggler.Running {
	return straggler.Running{Partition: partition, Attempt: 1, Node: sheaf.NodeID(node), Age: age}
}

// withBackup returns an attempt that has run on node a for first. Its backup has run on b for second, after others were replaced.
func withBackup(first, second time.Duration, tried int) straggler.Running {
	x := running("a", 1, first)
	x.HasBackup, x.Backup = true, straggler.BackupStatus{Node: "b", Age: second, Replaced: tried}
	return x
}

// idle returns nodes with one free slot each. busy returns nodes whose slot is taken, with another execution waiting.
func idle(names ...string) (list []straggler.Node) {
	for _, n := range names {
		list = append(list, straggler.Node{ID: sheaf.NodeID(n), Feasible: true, Slots: 1})
	}
	return list
}

func busy(names ...string) (list []straggler.Node) {
	for _, n := range names {
		list = append(list, straggler.Node{ID: sheaf.NodeID(n), Feasible: true, Slots: 1, Assigned: 2, Load: 2})
	}
	return list
}

func TestBackups(t *testing.T) {
	tenSeconds := newSketch(times(200, 10_000)...)
	longTail := newSketch(append(times(190, 1000), times(10, 60_000)...)...)
	for _, c := range []struct {
		name  string
		r     straggler.Request
		nodes []straggler.Node
		want  string
	}{
		{"nothing is slow", straggler.Request{Durations: tenSeconds, Running: []straggler.Running{running("a", 1, 11*time.Second)}},
			idle("b"), ""},
		{"far beyond all others", straggler.Request{Durations: tenSeconds, Running: []straggler.Running{running("a", 1, 50*time.Second)}},
			idle("b"), "1@b"},
		{"not on its own node", straggler.Request{Durations: tenSeconds, Running: []straggler.Running{running("a", 1, 50*time.Second)}},
			idle("a"), ""},
		{"backup is slow too", straggler.Request{Durations: tenSeconds,
			Running: []straggler.Running{withBackup(20*time.Minute, 2*time.Minute, 0)}, ActiveBackups: 1}, idle("a", "b", "c"),
			"1@c instead"},
		{"backup is not slow yet", straggler.Request{Durations: tenSeconds,
			Running: []straggler.Running{withBackup(20*time.Minute, 15*time.Second, 0)}, ActiveBackups: 1}, idle("c"), ""},
		{"backup is not known to run", straggler.Request{Durations: tenSeconds,
			Running: []straggler.Running{withBackup(20*time.Minute, 0, 0)}, ActiveBackups: 1}, idle("c"), ""},
		{"three nodes were slow with it", straggler.Request{Durations: tenSeconds,
			Running: []straggler.Running{withBackup(20*time.Minute, 2*time.Minute, 2)}, ActiveBackups: 1}, idle("c"), ""},
		{"no third node",
			straggler.Request{Durations: tenSeconds, Running: []straggler.Running{withBackup(20*time.Minute, 2*time.Minute, 0)},
				ActiveBackups: 1}, idle("a", "b"), ""},
		{"a replacement must fit the overlap limit", straggler.Request{Durations: newSketch(times(20, 10_000)...),
			Running: []straggler.Running{withBackup(3*time.Minute, 2*time.Minute, 0)}, ActiveBackups: 1, Overlap: 2 * time.Minute},
			idle("c"), ""},
		{"it has one", straggler.Request{Durations: tenSeconds,
			Running: []straggler.Running{{Partition: 1, Node: "a", Age: time.Minute, HasBackup: true}}, ActiveBackups: 1}, idle("b"), ""},
		{"no slot is free", straggler.Request{Durations: tenSeconds, Running: []straggler.Running{running("a", 1, time.Minute)}}, busy("b"),
			""},
		{"urgent, and no slot is free",
			straggler.Request{Durations: tenSeconds, Running: []straggler.Running{running("a", 1, time.Hour)}}, busy("a", "b"), "1@b"},
		{"there is other work", straggler.Request{Durations: tenSeconds, Pending: 5,
			Running: []straggler.Running{running("a", 1, time.Minute)}}, idle("b"), ""},
		{"urgent, and there is other work", straggler.Request{Durations: tenSeconds, Pending: 5,
			Running: []straggler.Running{running("a", 1, time.Hour)}}, busy("a", "b"), "1@b"},
		{"among those that are known to be long",
			straggler.Request{Durations: longTail, Running: []straggler.Running{running("a", 1, 3*time.Second)}}, idle("b"), "1@b"},
		{"the slowest first", straggler.Request{Durations: tenSeconds,
			Running: []straggler.Running{running("a", 1, time.Minute), running("b", 2, 2*time.Minute)}}, idle("c"), "2@c"},
		{"most of the run still runs", straggler.Request{Durations: newSketch(times(4, 1000)...), InFlight: 4,
			Running: []straggler.Running{running("a", 1, time.Minute)}}, idle("b"), ""},
		{"nothing ended yet", straggler.Request{Durations: newSketch(), Running: []straggler.Running{running("a", 1, time.Hour)}},
			idle("b"),
			""},
		{"too short to matter", straggler.Request{Durations: newSketch(times(100, 3)...),
			Running: []straggler.Running{running("a", 1, 600*time.Millisecond)}}, idle("b"), ""},
		{"a node that failed is the last choice",
			straggler.Request{Durations: tenSeconds, Running: []straggler.Running{running("a", 1, time.Minute)}},
			[]straggler.Node{{ID: "b", Feasible: true, Slots: 1, Failed: 1}, {ID: "c", Feasible: true, Slots: 1, Slowness: 3},
				{ID: "d", Feasible: true, Slots: 1, Load: 0}}, "1@d"},
	} {
		c.r.Backups = true
		c.r.InFlight = max(c.r.InFlight, len(c.r.Running)+c.r.ActiveBackups)
		c.r.Nodes = func() []straggler.Node { return c.nodes }
		p := straggler.Decide(c.r)
		var got []string
		for _, b := range p.Backups {
			label, reason := fmt.Sprintf("%d@%s", b.Partition, b.Node), "it had been running for"
			if b.Replaces {
				label, reason = label+" instead", "the previous backup had been running for 2m0s on node b"
			}
			got = append(got, label)
			if !strings.Contains(b.Reason, reason) {
				t.Errorf("%s: got reason %q, want %q in it", c.name, b.Reason, reason)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got backups %v, want %q", c.name, got, c.want)
		}
		c.r.Backups = false
		if p := straggler.Decide(c.r); p.Backups != nil || p.Recheck != 0 {
			t.Errorf("%s, without backups: got %+v, want none", c.name, p)
		}
	}
}

func TestRetractions(t *testing.T) {
	durations := newSketch(times(50, 2000)...)
	slower := busy("slow", "quick")
	slower[0].Slowness, slower[0].Assigned, slower[1].Assigned = 4, 5, 5
	for _, c := range []struct {
		name    string
		pending int
		took    *straggler.Sketch
		nodes   []straggler.Node
		want    string
	}{
		{"one idle, one waits", 0, durations, append(busy("a"), idle("b")...), "[{a 1}]"},
		{"nobody is idle", 0, durations, busy("a", "b"), "[]"},
		{"nothing waits", 0, durations, idle("a", "b"), "[]"},
		{"the run has work that is not placed", 1, durations, append(busy("a"), idle("b")...), "[]"},
		{"from the slow one first", 0, durations, append(slower, idle("b", "c", "d")...), "[{slow 3}]"},
		{"from both", 0, durations, append(slower, idle("b", "c", "d", "e", "f")...), "[{slow 4} {quick 1}]"},
		{"it is short", 0, newSketch(times(50, 5)...), append(busy("a"), idle("b")...), "[]"},
		{"an idle node that may not", 0, durations, append(busy("a"), straggler.Node{ID: "b", Slots: 4}), "[]"},
		{"an idle node with work of other runs", 0, durations,
			append(busy("a"), straggler.Node{ID: "b", Feasible: true, Slots: 4, Load: 1}),
			"[]"},
	} {
		p := straggler.Decide(straggler.Request{Pending: c.pending, Durations: c.took, InFlight: 2, Nodes: func() []straggler.Node {
			return c.nodes
		}})
		if got := fmt.Sprint(p.Retractions); got != c.want {
			t.Errorf("%s: got retractions %s, want %s", c.name, got, c.want)
		}
	}
}

func TestRetractionBeforeAnyResult(t *testing.T) {
	p := straggler.Decide(straggler.Request{Durations: newSketch(), InFlight: 2,
		Running: []straggler.Running{{Node: "a", Age: time.Minute}},
		Nodes:   func() []straggler.Node { return append(busy("a"), idle("b")...) }})
	if got, want := fmt.Sprint(p.Retractions), "[{a 1}]"; got != want {
		t.Errorf("got retractions %s, want %s", got, want)
	}
}

// TestDecisionInvariants: decisions stay within their limits for every run.
func TestDecisionInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var nodes []straggler.Node
		free := 0
		for i := range rapid.IntRange(0, 12).Draw(t, "nodes") {
			n := straggler.Node{ID: sheaf.NodeID(fmt.Sprint("n", i)), Feasible: rapid.Bool().Draw(t, "able"),
				Slots:    rapid.IntRange(0, 4).Draw(t, "slots"),
				Assigned: rapid.IntRange(0, 8).Draw(t, "assigned"), Failed: rapid.IntRange(0, 2).Draw(t, "failed"),
				Slowness: rapid.Float64Range(0, 4).Draw(t, "slowness")}
			if n.Feasible {
				free += max(0, n.Slots-n.Assigned)
			}
			nodes = append(nodes, n)
		}
		s := newSketch(rapid.SliceOfN(rapid.Uint32Range(0, 1<<20), 0, 200).Draw(t, "durations")...)
		r := straggler.Request{Backups: true, Pending: rapid.IntRange(0, 2).Draw(t, "pending"), Durations: s,
			Nodes:   func() []straggler.Node { return nodes },
			Overlap: time.Duration(rapid.IntRange(0, 1<<20).Draw(t, "extra")) * time.Millisecond}
		work := s.SumMs()
		for i := range rapid.IntRange(0, 20).Draw(t, "running") {
			x := running(fmt.Sprint("n", rapid.IntRange(0, 12).Draw(t, "at")), i,
				time.Duration(rapid.IntRange(0, 1<<24).Draw(t, "age"))*time.Millisecond)
			if x.HasBackup = rapid.IntRange(0, 9).Draw(t, "doubled") == 0; x.HasBackup {
				r.ActiveBackups++
				x.Backup = straggler.BackupStatus{Node: sheaf.NodeID(fmt.Sprint("n", rapid.IntRange(0, 12).Draw(t, "second at"))),
					Age:      time.Duration(rapid.IntRange(0, 1<<24).Draw(t, "second age")) * time.Millisecond,
					Replaced: rapid.IntRange(0, 3).Draw(t, "tried")}
			}
			work += float64(x.Age.Milliseconds())
			r.Running = append(r.Running, x)
		}
		slices.SortStableFunc(r.Running, func(a, b straggler.Running) int { return int(b.Age - a.Age) })
		r.InFlight = len(r.Running) + r.ActiveBackups
		p := straggler.Decide(r)
		if again := straggler.Decide(r); !reflect.DeepEqual(p, again) {
			t.Fatalf("same request: got %+v, then %+v", p, again)
		}
		if len(p.Backups)+r.ActiveBackups > 1 && float64(r.Overlap.Milliseconds()) > straggler.MaxOverlap*work && len(p.Backups) > 0 {
			t.Fatalf("with an overlap of %v in %v ms: got %d more backups, want 0", r.Overlap, work, len(p.Backups))
		}
		seen := map[int]bool{}
		for _, b := range p.Backups {
			index := slices.IndexFunc(r.Running, func(x straggler.Running) bool { return x.Partition == b.Partition })
			x := r.Running[index]
			target := nodes[slices.IndexFunc(nodes, func(n straggler.Node) bool { return n.ID == b.Node })]
			if seen[b.Partition] || x.HasBackup != b.Replaces || b.Node == x.Node || !target.Feasible || x.Age < time.Second ||
				b.Replaces && (b.Node == x.Backup.Node || x.Backup.Age < time.Second || x.Backup.Replaced > 1) {
				t.Fatalf("got invalid backup %+v for %+v on %+v", b, x, target)
			}
			seen[b.Partition] = true
		}
		retracted := 0
		for _, x := range p.Retractions {
			n := nodes[slices.IndexFunc(nodes, func(n straggler.Node) bool { return n.ID == x.Node })]
			retracted += x.Most
			if x.Most <= 0 || x.Most > n.Assigned-n.Slots {
				t.Fatalf("got invalid retraction %+v from %+v", x, n)
			}
		}
		if retracted > free || retracted > 0 && r.Pending > 0 {
			t.Fatalf("got %d retractions, want at most %d, and none with %d pending", retracted, free, r.Pending)
		}
	})
}

func TestETA(t *testing.T) {
	even := newSketch(times(100, 10_000)...)
	for _, c := range []struct {
		name      string
		a         straggler.Backlog
		low, high time.Duration // around the range
		none      bool
	}{
		{"nothing is known", straggler.Backlog{Durations: newSketch(), Waiting: 5}, 0, 0, true},
		{"a retry is queued behind other runs", straggler.Backlog{Durations: even, Waiting: 1, Slots: 1}, 0, 0, true},
		{"a thousand of ten seconds on ten slots", straggler.Backlog{Durations: even, Waiting: 1000, Slots: 10, Ends: 9,
			Window: 10 * time.Second}, 900 * time.Second, 1200 * time.Second, false},
		{"a thousand a second", straggler.Backlog{Durations: newSketch(times(5000, 1)...), Waiting: 10_000, Ends: 10_000,
			Window: 10 * time.Second}, 9 * time.Second, 11 * time.Second, false},
		{"the last one runs", straggler.Backlog{Durations: even, Running: []straggler.Running{running("a", 1, 2*time.Second)}}, time.Second,
			13 * time.Second, false},
		{"the last one hangs", straggler.Backlog{Durations: even, Running: []straggler.Running{running("a", 1, 100*time.Second)}},
			5 * time.Second, 700 * time.Second, false},
	} {
		low, high, ok := straggler.ETA(c.a)
		if ok == c.none || low < c.low || high > c.high || low > high {
			t.Errorf("%s: got %v to %v (%t), want it within %v to %v", c.name, low, high, ok, c.low, c.high)
		}
	}
}
