package execution

import (
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Spec is the core's description of a run.
type Spec struct {
	ID          sheaf.RunID
	Generation  uint32
	Namespace   string
	Driver      string
	Need        Need          // of one partition, without its shard's bytes
	Weight      int           // its share of the node relative to other runs; at least 1
	Timeout     time.Duration // of one attempt; 0 is none
	Shards      bool          // each partition has a shard, fetched before it begins
	Remote      bool          // its shards have files from elsewhere, which are fetched whole
	Local       bool          // its shards are staged from this machine's disks alone
	Stages      bool          // has inputs or outputs, whose directories are created before and collected or removed after
	SyncsOut    bool          // is collected even without Stages, because it writes to a shared directory
	Uploads     bool          // an execution keeps its slot until its outputs are in their bucket, so that they do not pile up
	Workspace   bool          // an execution keeps its slot until it is collected, so that the next one can use its workspace
	WorkerKey   string        // equal for runs that may use each other's workers; "" if it has none
	Checkpoint  bool          // its tasks save checkpoints, also when they are killed: their run may be retried
	Slots       bool          // its tasks get the number of their slot
	SameProgram bool          // all its tasks start one program, and other nodes may have it
	MayRepeat   bool          // its only attempt is a default, so that a task which may have failed for its mounts runs again with copies
	FirstStage  sheaf.RunID   // of a downstream run: the run whose split has made its partitions
	Depth       int           // and the number of stages before it
	Limits      sheaf.Resources
	Measured    Measured
	DeviceRule  sheaf.DeviceRule
	OnExit      []int // exit codes that the job's on_exit names
	Ignore      []int // exit codes of OnExit that the servers count as succeeded
}

// gate tracks whether the driver is ready for the partitions of a run.
type gate uint8

const (
	gateClosed    gate = iota // not requested from the driver yet
	gatePreparing             // requested from the driver
	gateOpen
	gateFailed // until the servers assign more of the run
)

// Run is the client's state of one run. Data belongs to the caller.
type Run struct {
	// AwaitsCommand is set while so many of its outputs wait for their command that nothing should begin.
	AwaitsCommand bool

	Spec
	Data any

	gate  gate
	queue queue
	// window is the front of the queue of a run with shards. Its partitions have left the spans so that their
	// shards can be fetched. They have not begun, and can still be retracted or killed.
	window    []candidate
	fetching  bool
	nextFetch time.Time // no fetch before this time, after a failed one

	live            map[uint64]*Execution     // begun, not durable
	liveByPartition map[uint32]int            // executions of live at a partition: 1, except for re-attached ones
	ready           []*Execution              // staged executions of live that wait for the gate, their turn or a core
	unacked         map[uint64]*Result        // durable, not acked
	unsent          []*Result                 // results of ended that were not sent yet
	lastSent        time.Time                 // when results were last sent
	builtins        map[builtinKey]*Execution // splits and merges, from assignment to ack

	used           float64 // the sum of its live executions' dominant shares
	holding        int     // its live executions that reserve more than disk
	widest         int     // the highest holding so far
	collecting     int     // its executions in that phase
	running        int     // those of them that count against its width; see [Run.maxRunning]
	width          width
	memory         runMemory
	guaranteed     int       // it goes first while holding is less; see [Core.Guarantee]
	pass           float64   // executions begun, divided by the weight: breaks ties between runs of equal use
	blockedSince   time.Time // since when its next partition has not fitted
	noDevicesSince time.Time // since when its next partition has waited for devices
	rate           rate
	brief          bool // its last task took less than briefTask
	finished       bool // nothing more of it will be assigned
	deleted        bool
}

// candidate is a partition of a run's window.
type candidate struct {
	partition, attempt, generation uint32
	shard                          *sheaf.Shard // nil until fetched
	bytes                          int64        // of the shard
	prefetch                       *Prefetch    // nil until work for it has begun
}

type builtinKey struct {
	kind    wire.Kind
	attempt uint32
}

// key names an attempt at a partition within a run: attempt numbers are never reset, not even in a new
// generation.
func key(partition, attempt uint32) uint64 { return uint64(partition)<<32 | uint64(attempt) }

// waiting returns how many partitions have not begun.
func (r *Run) waiting() int { return r.queue.count + len(r.window) }

// wantsToBegin reports whether the run has a partition that begins once the node has capacity for it.
func (r *Run) wantsToBegin() bool {
	return r.gate == gateOpen && r.waiting() > 0 && r.holding < r.maxHolding() && !r.AwaitsCommand
}

// Holding returns how many of its executions have a slot.
func (r *Run) Holding() int { return r.holding }

// add adds e to live.
func (r *Run) add(e *Execution) {
	r.live[key(e.Partition, e.Attempt)] = e
	r.liveByPartition[e.Partition]++
}

// TakeSlot gives e the lowest number from 1 that no other running execution has, and returns it. It returns 0 unless the run has Slots.
func (r *Run) TakeSlot(e *Execution) int {
	if !r.Slots {
		return 0
	}
	taken := make([]bool, len(r.live)+2)
	for _, other := range r.live {
		if other != e && other.holdsCompute && other.slot < len(taken) {
			taken[other.slot] = true
		}
	}
	e.slot = 1 + slices.Index(taken[1:], false)
	return e.slot
}

// remove removes e from live.
func (r *Run) remove(e *Execution) {
	delete(r.live, key(e.Partition, e.Attempt))
	r.liveByPartition[e.Partition]--
	if r.liveByPartition[e.Partition] <= 0 {
		delete(r.liveByPartition, e.Partition)
	}
}

// nextIsReady reports whether a waiting partition can begin once it fits.
func (r *Run) nextIsReady() bool {
	if !r.bringForward() {
		return false
	}
	if len(r.window) > 0 {
		return r.window[0].shard != nil
	}
	return !r.Shards
}

// bringForward moves a partition without a running attempt to the front, and reports whether there is one: two attempts at a
// partition never run concurrently on a node. The partitions that it skips go to the back.
func (r *Run) bringForward() bool {
	if len(r.window) > 0 {
		for range r.window {
			if r.liveByPartition[r.window[0].partition] == 0 {
				return true
			}
			w := r.window[0]
			copy(r.window, r.window[1:])
			r.window[len(r.window)-1] = w
		}
		return false
	}
	for range min(r.queue.count, len(r.liveByPartition)+1) {
		if r.liveByPartition[r.queue.front()] == 0 {
			return true
		}
		r.queue.push(r.queue.pop(1))
	}
	return false
}

// enqueue queues s except for attempts that are here already: an attempt begins once, even if it is assigned
// twice.
func (r *Run) enqueue(s span) {
	r.queue.remove(s)
	present := map[uint32]bool{}
	for _, e := range matching(r.live, s) {
		present[e.Partition] = true
	}
	for _, res := range matching(r.unacked, s) {
		present[res.Partition] = true
	}
	for _, w := range r.window {
		if s.contains(w.partition, w.attempt) {
			present[w.partition] = true
		}
	}
	if len(present) == 0 {
		r.queue.push(s)
		return
	}
	for i := range s.count {
		if p := s.first + i; !present[p] {
			r.queue.push(span{first: p, count: 1, attempt: s.attempt, generation: s.generation})
		}
	}
}

// idle reports whether the run has nothing left to do and no unacked result.
func (r *Run) idle() bool {
	return r.waiting() == 0 && len(r.live) == 0 && len(r.unacked) == 0 && len(r.builtins) == 0
}

// Rate returns the recent rate of ended partitions per second.
func (r *Run) Rate() float64 { return r.rate.perSecond }

// rateHalfLife is how fast a rate decays: short, so that lookahead grows within a second of a run's start. The servers smooth the rest.
const rateHalfLife = 500 * time.Millisecond

// rate counts events and smooths them to events per second.
type rate struct {
	count     int
	perSecond float64
}

// update folds in the events counted during the elapsed time.
func (r *rate) update(elapsed time.Duration) {
	if elapsed <= 0 {
		return
	}
	now := float64(r.count) / elapsed.Seconds()
	r.count = 0
	keep := 1.0 / (1.0 + elapsed.Seconds()/rateHalfLife.Seconds())
	r.perSecond = r.perSecond*keep + now*(1-keep)
	if r.perSecond < 0.001 {
		r.perSecond = 0
	}
}

// Active reports whether any executions of the run are waiting or running.
func (r *Run) Active() bool { return r.waiting() > 0 || len(r.live) > 0 }

// Executions calls yield for each live execution of the run, in no order.
func (r *Run) Executions(yield func(*Execution) bool) {
	for _, e := range r.live {
		if !yield(e) {
			return
		}
	}
}

// AwaitsInputs reports whether a split or a staging of the run has been under way since before a time.
func (r *Run) AwaitsInputs(since time.Time) bool {
	for _, e := range r.builtins {
		if e.busy && e.Begun.Before(since) {
			return true
		}
	}
	for _, e := range r.live {
		if e.Phase == Staging && e.Begun.Before(since) {
			return true
		}
	}
	return false
}

// Queued reports whether partitions of the run wait to begin here.
func (r *Run) Queued() bool { return r.waiting() > 0 }
