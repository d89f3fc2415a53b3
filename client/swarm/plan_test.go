package swarm

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

// simulate runs a plan on links that take 16 s for a copy, and that their transfers share evenly. One of the readers gets a fault at a
// random moment. It returns when the others have ended and what the holder has sent by then, both in copies.
func simulate(t *testing.T, seed uint64, readers int, fault string) (elapsed, sent float64) {
	const copyTime, tick = 16 * time.Second, 10 * time.Millisecond
	random, p := seeded.Rand(seed, 0), newPlan(maxBlocks)
	speed, progress := map[*member]float64{&p.holder: 1}, map[*transfer]float64{}
	join := func() *member {
		m := p.join("reader", blockSet{}, time.Millisecond)
		speed[m] = 1 + random.Float64()/10
		return m
	}
	for range readers {
		join()
	}
	var faulty *member
	var active []*transfer
	onset := time.Duration(random.Int64N(int64(copyTime / 2))).Truncate(tick)
	isReading := func(m *member) bool { return speed[m] > 0 && m.has != p.holder.has }
	for d := time.Duration(0); slices.ContainsFunc(p.members, isReading); d += tick {
		if d > 30*copyTime {
			t.Fatalf("seed %d: got incomplete readers after %v, want none", seed, d)
		}
		if d == onset && fault != "none" {
			switch faulty = p.members[random.IntN(readers)]; fault {
			case "frozen":
				speed[faulty] = 0
			case "slow":
				speed[faulty] = []float64{0.05, 0.1, 0.15, 0.25, 0.5}[seed%5]
			case "leaving":
				speed[faulty] = 0
				p.leave(faulty)
			case "late":
				faulty = join()
			}
		}
		isMeasuring := slices.ContainsFunc(p.members, func(m *member) bool { return m != faulty && isReading(m) })
		if isMeasuring {
			elapsed = float64(d) / float64(copyTime)
		}
		now, uploads := time.Time{}.Add(d), map[*member]float64{}
		active = slices.DeleteFunc(append(active, p.schedule(now)...), func(x *transfer) bool { return speed[x.to] == 0 })
		for _, x := range active {
			uploads[x.from]++
		}
		active = slices.DeleteFunc(active, func(x *transfer) bool {
			share := min(speed[x.from]/uploads[x.from], speed[x.to]/float64(len(x.to.downloads))) * float64(tick) / float64(copyTime)
			progress[x] += share * maxBlocks
			if isMeasuring && x.from == &p.holder {
				sent += share
			}
			failed := !x.from.has.has(x.first) || x.from != &p.holder && now.Sub(x.started) > x.timeout
			hasEnded := failed || progress[x] >= float64(x.count)
			if hasEnded {
				p.finish(x.to, x.first, failed, now)
			}
			return hasEnded
		})
	}
	return elapsed, sent
}

func TestPlanTakesAboutOneCopy(t *testing.T) {
	for fault, limit := range map[string]float64{"none": 1.5, "frozen": 1.5, "slow": 1.6, "leaving": 1.5, "late": 1.5} {
		t.Run(fault, func(t *testing.T) {
			for seed, readers := range []int{3, 3, 4, 7, 8, 15, 99} {
				elapsed, sent := simulate(t, uint64(seed), readers, fault)
				if elapsed > limit || sent > 1.3 {
					t.Errorf("%d readers: got time %.2f and %.2f copies sent, want at most %v and 1.3", readers, elapsed, sent, limit)
				}
			}
		})
	}
}

func TestGroups(t *testing.T) {
	var c Coordinator
	id, sizes := fileID{run: "r"}, map[*group]int{}
	for range 250 {
		sizes[c.enter(id)]++
	}
	sizes[c.enter(fileID{run: "other"})]++
	if got, want := slices.Sorted(maps.Values(sizes)), []int{1, 50, 100, 100}; !slices.Equal(got, want) {
		t.Errorf("got groups of %v, want %v", got, want)
	}
	for range 250 {
		c.exit(id, c.groups[id][0])
	}
	if len(c.groups) != 1 {
		t.Errorf("got groups %v, want only that of the other run", c.groups)
	}
}
