// Package simtest runs the protocol in a simulation. The state machine, dispatch core, broker queue and scheduler are real; the clients are
// models; and a seed determines the clock and the network. The simulation crashes clients and leaders, and it disconnects, delays, repeats
// and loses messages. After every command it compares the log's decisions with its own model. The same seed always produces the same log,
// byte for byte.
//
// Two seeds in five also drive the real core of the copier, over disks that lose what is not synced, fill up, are drained and are
// destroyed. oracle_copies.go checks the holders, the wait for copies, waivers, drops and evictions. Such a seed ends with the loss of one
// more disk, which must cost nothing. Logs of tasks, uploads, the removal of clients and the deletion of a run's files are not modelled.
package simtest

import (
	"fmt"
	"hash"
	"hash/fnv"
	"math/rand/v2"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/simtest/timeline"
	"github.com/sheaf-run/agent/server/state"
)

// Limits of one simulation, in simulated milliseconds.
const (
	minCommands    = 200     // a simulation with fewer proves too little
	chaosMs        = 12_000  // minimum duration of the faults
	maxChaosMs     = 120_000 // maximum duration, even with fewer commands
	drainTimeoutMs = 300_000 // after this time everything must have ended
	leaseMs        = 3_000
	graceMs        = 4_000 // a merge does not wait for a node that was gone for longer
)

// Outcome counts the events of one simulation.
type Outcome struct {
	Seed        uint64
	Hash        uint64 // of the log and the verdicts; the same for the same seed
	Commands    int
	Commits     int
	Merges      int
	Reduces     int
	Crashes     int // of clients and leaders
	Duplicates  int
	Losses      int // lost messages and executions
	Backups     int
	Retracted   int
	Retries     int
	Grown       int // times that the memory of a run grew
	Invalidated int // outputs that were invalidated
	Changes     int // to the scheduling of runs
	Bounded     int // placements of runs with a limit
	Limited     int // placements in namespaces with a limit
	Ops         int // placements of runs for given nodes
	Reused      int // partitions reused from earlier runs
	Unchanged   int // merges that reused the result of an earlier run
	Unblocked   int // runs freed by the run that they come after
	Published   int // manifests
	Inherited   int // results published by another attempt than the one that sealed them
	Vanished    int // transient clients
	Pushed      int // results that a holder reported, and that counted
	Saved       int // checkpoints
	Restores    int // leaders that started from a snapshot
	Charged     int // runs with usage
	Copied      int // outputs and manifests
	Protected   int // runs that succeeded with two copies
	Waived      int // waits for copies that the leader ended
	Shed        int // evictions
	Digest      string
	Log         [][]byte // the entries, in order
	History     *history // for the linearizability check
}

// Violation is the error for a broken guarantee.
type Violation struct {
	Seed    uint64
	Command int
	Message string
}

// Error returns a message with the seed, which reproduces the violation.
func (v *Violation) Error() string {
	return fmt.Sprintf("seed %d, command %d: %s\nrun it alone with: go test ./server/simtest -run TestSeeds -seed %d",
		v.Seed, v.Command, v.Message, v.Seed)
}

// world is a simulation.
type world struct {
	maxLevel      uint32 // of the features that users use
	rng           *rand.Rand
	now           int64 // simulated ms since 1970
	events        timeline.Timeline
	machine       *fsm.Machine
	chunks        *state.MemoryChunks
	log           [][]byte  // entry i has index i+1
	image         []byte    // the latest snapshot
	imageIndex    int       // number of entries in it
	leader        *leader   // nil if there is none
	clients       []*client // lasting
	transients    []*client
	oracle        *oracle
	user          *user
	bucket        *bucket
	coroutines    []*coroutine // in progress
	faultsStopped bool
	copiedMs      int64 // when a client last got an order that made it write
	hash          hash.Hash64
	out           Outcome
}

// Run simulates one seed. The error is a *Violation.
func Run(seed uint64) (Outcome, error) { return RunAtLevel(seed, level.Newest) }

// RunAtLevel is like [Run], with users who use no features above a level.
func RunAtLevel(seed uint64, maxLevel uint32) (out Outcome, err error) {
	w := &world{maxLevel: maxLevel, rng: rand.New(rand.NewPCG(seed, 0x5bea)), now: 1_000_000, hash: fnv.New64a(),
		chunks: &state.MemoryChunks{}}
	w.out.Seed = seed
	w.machine = fsm.New(state.New(w.chunks))
	w.oracle = newOracle(w)
	w.bucket = newBucket(w)
	defer func() {
		for _, d := range w.coroutines {
			d.abandon()
		}
		if r := recover(); r != nil {
			v, ok := r.(*Violation)
			if !ok {
				panic(r)
			}
			err = v
		}
	}()
	w.begin()
	end := w.now + chaosMs
	for deadline := w.now + maxChaosMs; w.now < end || len(w.log) < minCommands && w.now < deadline; {
		w.step()
	}
	w.heal()
	w.settle()
	if w.hasCopies() {
		w.loseOneDisk()
	}
	w.oracle.final()
	w.bucket.final()
	w.out.Hash = w.hash.Sum64()
	w.out.Digest = w.store().Snapshot().Digest()
	w.out.Commands, w.out.Log = len(w.log), w.log
	w.out.History = w.oracle.history
	return w.out, nil
}

// settle runs until everything has ended.
func (w *world) settle() {
	for deadline := w.now + drainTimeoutMs; !w.idle(); {
		if w.now > deadline {
			w.fail("%s after %d s without faults", w.unfinished(), drainTimeoutMs/1000)
		}
		for next := w.now + 100; w.now < next; { // looking is dearer than a step
			w.step()
		}
	}
}

func (w *world) begin() {
	n := 2 + w.rng.IntN(4)
	for i := range n {
		w.clients = append(w.clients, newClient(w, i))
	}
	w.user = &user{w: w}
	w.elect()
	for _, c := range w.clients {
		w.after(w.between(0, 300), c.connect)
	}
	w.user.start()
	w.faults()
	if w.hasQuotas() {
		w.changeQuotas()
	}
	if w.hasPools() {
		w.launch()
		w.drainBriefly()
	}
	if w.hasCopies() {
		w.after(w.between(0, 5000), w.crowd)
	}
}

func (w *world) store() *state.Store { return w.machine.Store() }

func (w *world) snap() *state.Snapshot { return w.store().Snapshot() }

// fail ends the simulation.

func (w *world) fail(format string, args ...any) {
	panic(&Violation{Seed: w.out.Seed, Command: len(w.log), Message: fmt.Sprintf(format, args...)})
}

// chance returns true once in n times on average.
func (w *world) chance(n int) bool { return w.rng.IntN(n) == 0 }

// between returns a random number from lo to hi-1.
func (w *world) between(lo, hi int) int64 { return int64(lo + w.rng.IntN(hi-lo)) }

// after schedules f in d ms.
func (w *world) after(d int64, f func()) {
	w.events.Add(w.now+d, f)
}

// step executes the next event.
func (w *world) step() {
	timeMs, do, ok := w.events.Next()
	if !ok {
		w.fail("no events are left")
	}
	w.now = timeMs
	do()
}
