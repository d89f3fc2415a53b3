// Package regions simulates runs over several regions. The state machine, the cores of dispatch and the copier, and package share are real.
// The rest is modelled: leaders, clients, and the network between regions. A seed determines everything. The simulation cuts regions off,
// crashes leaders and nodes, loses clients, outputs and whole regions, restores old snapshots, retries runs, and deletes runs and submits
// others under their IDs. It compares every output that a home commits with the run and the partition that produced it. Once the faults
// stop, every run must end, and retries must make every result readable.
package regions

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/sheaf-run/agent/server/simtest/timeline"
	"github.com/sheaf-run/agent/server/state/table"
)

// Durations in simulated milliseconds.
const (
	chaosMs        = 60_000
	drainTimeoutMs = 400_000 // after this time without faults everything must have ended
	graceMs        = 3_000   // of every job
	outputGraceMs  = 2_000   // until outputs on a node that is down are invalidated
	acceptMs       = 2_000   // until an operator accepts a restored region
)

// firstCopyingSeed is the first seed whose regions keep two copies. Lower ones stay below that level, so that they keep their histories.
const firstCopyingSeed = 1000

// firstBlockingSeed is the first seed in which regions also report that they have no usable client. Lower seeds keep their histories,
// on which the tests of planted faults rely.
const firstBlockingSeed = 1 << 20

// Outcome counts the events of one simulation.
type Outcome struct {
	Seed      uint64
	Commands  int
	Commits   int // outputs of other regions
	Cuts      int
	Crashes   int
	Restores  int
	Silent    int // regions that were silent for too long
	Moved     int // partitions that needed more than one attempt
	Listed    int // partitions of files
	ReusedIDs int // IDs that were used for another run

	Retries   int
	Replaced  int // clients that were lost permanently
	Corrupted int // outputs
	Destroyed int // regions
	Blocked   int // shares of regions without a usable client
}

// Violation is the error for a broken guarantee.
type Violation struct {
	Seed    uint64
	Message string
}

// Error returns a message with the seed, which reproduces the violation.
func (v *Violation) Error() string {
	return fmt.Sprintf("seed %d: %s\nrun it alone with: go test ./server/simtest/regions -run TestSeeds -seed %d",
		v.Seed, v.Message, v.Seed)
}

// world is a simulation.
type world struct {
	rng           *rand.Rand
	now           int64
	events        timeline.Timeline
	regions       []*region
	cut           map[[2]string]bool  // pairs of regions that cannot reach each other, in order of name
	contact       map[[2]string]int64 // when such a pair last exchanged a message
	origins       map[table.Digest]output
	faultsStopped bool
	out           Outcome
}

// output is the origin of an output: the run, as its submitter means it, and the partition.
type output struct {
	token     string
	partition int
}

// Run simulates one seed. The error is a *Violation.
func Run(seed uint64) (out Outcome, err error) {
	w := &world{
		rng: rand.New(rand.NewPCG(seed, 0x4e6)), now: 1_000_000, cut: map[[2]string]bool{}, contact: map[[2]string]int64{},
		origins: map[table.Digest]output{},
		out:     Outcome{Seed: seed},
	}
	defer func() {
		if r := recover(); r != nil {
			v, ok := r.(*Violation)
			if !ok {
				panic(r)
			}
			err = v
		}
	}()
	for _, name := range []string{"ap", "eu", "us"} {
		w.regions = append(w.regions, newRegion(w, name))
	}
	for _, r := range w.regions {
		r.elect()
	}
	u := &user{w: w}
	u.start()
	w.after(w.between(1000, 4000), w.fault)
	w.advance(chaosMs)
	w.faultsStopped = true
	clear(w.cut)
	w.advance(10_000 + 2*graceMs) // all regions meet again, or are removed
	w.finish()
	u.final()
	u.recover()
	return w.out, nil
}

// finish checks liveness: without further faults every run ends.
func (w *world) finish() {
	for limit := w.now + drainTimeoutMs; w.unfinished() != ""; w.advance(500) {
		if w.now > limit {
			w.fail("%s after %d s without faults", w.unfinished(), drainTimeoutMs/1000)
		}
	}
}

// liveRegions returns the regions that still exist.
func (w *world) liveRegions() []*region {
	return slices.DeleteFunc(slices.Clone(w.regions), func(r *region) bool { return r.dead })
}

// fault injects one fault and schedules the next one.
func (w *world) fault() {
	if w.faultsStopped {
		return
	}
	w.after(w.between(300, 4000), w.fault)
	r := w.regions[w.rng.IntN(len(w.regions))]
	if w.out.Seed >= firstBlockingSeed && r.leader != nil {
		r.leader.blockRegion(w.regions[w.rng.IntN(len(w.regions))].name)
	}
	switch w.rng.IntN(11) {
	case 0, 1, 2: // a region is cut off from another, or from both
		w.out.Cuts++
		for _, other := range w.regions {
			if other == r || !w.chance(3) && other != w.regions[w.rng.IntN(len(w.regions))] {
				continue
			}
			p := pair(r.name, other.name)
			w.cut[p] = true
			r.drop(other.name)
			other.drop(r.name)
			w.after(w.between(200, 3*graceMs), func() { delete(w.cut, p) })
		}
	case 3, 4:
		r.crash(w.between(100, 2*graceMs))
	case 5:
		r.loseNode()
	case 6:
		r.save()
	case 7:
		if w.chance(2) {
			r.restore()
		}
	case 8:
		r.replaceNode()
	case 9:
		r.corruptOutput()
	case 10:
		if w.chance(5) {
			r.destroy()
		}
	}
}

// unfinished returns something that has not ended, or "".
func (w *world) unfinished() string {
	for _, r := range w.liveRegions() {
		if r.leader == nil {
			return "region " + r.name + " has no leader"
		}
		for x := range r.snap().LiveRuns() {
			c := x.Counts()
			if x.Share == nil {
				return fmt.Sprintf("run %s of region %s is %s with %d pending and %d assigned, spread %+v, merge %+v",
					x.ID, r.name, x.Status, c.Pending, c.Assigned, x.Spread, x.Merge)
			}
			if c.Pending+c.Assigned > 0 {
				return fmt.Sprintf("region %s still has %d pending and %d assigned partitions of run %s of region %s",
					r.name, c.Pending, c.Assigned, x.ID, x.Share.Home)
			}
		}
	}
	return ""
}

// output produces the output of an execution. No two are equal.
func (w *world) output(token string, partition int) table.Digest {
	d := table.Digest(sha256.Sum256(binary.LittleEndian.AppendUint64([]byte(token), w.rng.Uint64())))
	w.origins[d] = output{token, partition}
	return d
}

func pair(a, b string) [2]string {
	if a > b {
		a, b = b, a
	}
	return [2]string{a, b}
}

// fail ends the simulation.
func (w *world) fail(format string, args ...any) {
	panic(&Violation{Seed: w.out.Seed, Message: fmt.Sprintf(format, args...)})
}

// chance returns true once in n times on average.
func (w *world) chance(n int) bool { return w.rng.IntN(n) == 0 }

// between returns a random number from lo to hi-1.
func (w *world) between(lo, hi int) int64 { return int64(lo + w.rng.IntN(hi-lo)) }

// after schedules f in d ms.
func (w *world) after(d int64, f func()) {
	w.events.Add(w.now+d, f)
}

// advance executes the events of the next d ms.
func (w *world) advance(d int64) {
	for end := w.now + d; w.now < end; {
		w.step()
	}
}

// step executes the next event.
func (w *world) step() {
	timeMs, do, ok := w.events.Next()
	if !ok {
		w.fail("nothing is left to happen")
	}
	w.now = timeMs
	do()
}
