package execution

import (
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// windowLen bounds the fetched shards of one run that wait for capacity: enough to start a whole batch, and few enough that
	// shards of a thousand files each cost only megabytes.
	windowLen = 64
	// maxBuiltins bounds concurrent splits and merges: they read and hash without a reservation.
	maxBuiltins = 4
	// starvationTimeout is how long others may overtake a partition that does not fit. After it, capacity is kept free for the partition.
	starvationTimeout = 2 * time.Second
	// CheckpointAge is the age from which the client saves an execution in the checkpoint and measures its disk
	// use.
	CheckpointAge = time.Second
	// reportAge is the age from which an execution is reported to the servers as running. The result of a
	// shorter one is report enough.
	reportAge = 250 * time.Millisecond
	// maxStoring bounds the ended executions whose records are not durable yet. Beyond it nothing begins. A
	// sync of so many takes little longer than a sync of one, and while a disk hangs they would pile up by
	// the ten thousand, at half a kilobyte each.
	maxStoring = 4096
	// fetchRetryDelay is the delay after a failed fetch of shards.
	fetchRetryDelay = time.Second
)

// Core is the state of all runs and executions of the client.
type Core struct {
	account    Accountant
	devices    deviceAllocator
	runs       map[sheaf.RunID]*Run
	active     []*Run // runs with waiting executions, in no order
	unsent     []*Run // runs with unsent results, in no order
	batchDelay time.Duration
	lastReport time.Time // when running executions were last checked for reports
	live       map[*Execution]struct{}
	workers    []*Worker // oldest first
	builtins   int       // splits and merges under way
	storing    int       // executions of partitions in phase Storing

	throttled       []*Run // runs with staged executions that wait for a core
	large           []*Run // runs whose tasks use more memory than they reserve, without having stated it
	availableMemory int64  // of the machine, by the latest sample
	lastBegun       *Execution

	prefetchBytes, maxPrefetchBytes int64 // bytes fetched or staged for waiting partitions, and their limit

	lease           time.Time // nothing begins after this time
	awaitingWelcome bool      // from Hello until Welcome nothing begins, so that the listing stays true
	rejecting       bool      // the node accepts no work at present
	flushing        bool      // nothing begins any more, and results are not batched
	backlogged      bool      // too many results wait to be pushed
	ratesUpdated    time.Time // when rates were last updated
	rate            rate
	minPass         float64   // the minimum pass of the runs that began recently: new runs start here
	guaranteedUntil time.Time // Run.guaranteed and kept apply before this time
	kept            []keptSpace

	startInterval time.Duration // 0 unless starts are paced
	nextStart     time.Time     // no paced execution starts before it

	fx Effects
}

// New returns an empty core for a node of that capacity. It begins nothing before its first Welcome.
func New(account Accountant) *Core {
	return &Core{account: account, runs: map[sheaf.RunID]*Run{}, live: map[*Execution]struct{}{}, awaitingWelcome: true,
		batchDelay: defaultBatchDelay}
}

// Effects begins waiting executions if possible, and hands the caller the pending effects. The batches are
// valid until the next call.
func (c *Core) Effects(now time.Time, into *Effects) {
	c.schedule(now)
	c.sendDue(now)
	into.reset()
	*into, c.fx = c.fx, *into
}

// Run returns the run of that ID, nil if there is none.
func (c *Core) Run(id sheaf.RunID) *Run { return c.runs[id] }

// Runs calls yield for each run, in no order.
func (c *Core) Runs(yield func(*Run) bool) {
	for _, r := range c.runs {
		if !yield(r) {
			return
		}
	}
}

// Live returns how many executions have begun and are not durable.
func (c *Core) Live() int { return len(c.live) }

// Slots returns how many executions of r can run concurrently.
func (c *Core) Slots(r *Run) int {
	return c.devices.slots(r.Limits.Devices, r.DeviceRule, min(c.account.Slots(r.Need), r.maxHolding(), c.memorySlots(r)))
}

// Rate returns the recent rate of ended executions per second.
func (c *Core) Rate() float64 { return c.rate.perSecond }

// Waiting returns how many executions have not begun.
func (c *Core) Waiting() int {
	n := 0
	for _, r := range c.active {
		n += r.waiting()
	}
	return n
}

// AddRun adds a run, or updates its spec. With prepare the driver prepares it again before more of it begins.
func (c *Core) AddRun(spec Spec, prepare bool) *Run {
	r := c.runs[spec.ID]
	if r == nil {
		r = &Run{Spec: spec, live: map[uint64]*Execution{}, liveByPartition: map[uint32]int{}, unacked: map[uint64]*Result{},
			builtins: map[builtinKey]*Execution{}, pass: c.minPass}
		c.runs[spec.ID] = r
	}
	r.Spec = spec
	r.Weight = max(r.Weight, 1)
	r.finished = false
	if prepare && r.gate != gatePreparing {
		r.gate = gateClosed
	}
	return r
}

// Assign queues executions. It reports false if the run is not known.
func (c *Core) Assign(x *wire.Executions, now time.Time) bool {
	r := c.runs[RunKey(sheaf.RunID(x.GetRun()), x.GetKind())]
	if r == nil || !validColumns(x) {
		return false
	}
	if isBuiltin(x.GetKind()) {
		c.assignBuiltin(r, x, now)
		return true
	}
	if r.waiting() == 0 {
		c.active = append(c.active, r)
		r.pass = max(r.pass, c.minPass)
		r.blockedSince = time.Time{}
	}
	for i := range x.First {
		r.enqueue(span{first: x.First[i], count: x.Count[i], attempt: x.Attempt[i], generation: x.Generation})
	}
	if r.gate == gateFailed {
		r.gate = gateClosed
	}
	c.pruneActive()
	return true
}

// validColumns reports whether the columns of x are consistent: they come from the network.
func validColumns(x *wire.Executions) bool {
	if len(x.GetFirst()) != len(x.GetCount()) || len(x.GetFirst()) != len(x.GetAttempt()) {
		return false
	}
	for i, first := range x.First {
		if uint64(first)+uint64(x.Count[i]) > sheaf.MaxPartitions {
			return false
		}
	}
	return true
}

// pruneActive removes runs without waiting executions from the active ones.
func (c *Core) pruneActive() {
	c.active = slices.DeleteFunc(c.active, func(r *Run) bool { return r.waiting() == 0 })
}

// Lease allows executions to begin until the given time.
func (c *Core) Lease(until time.Time) { c.lease = until }

// SetRejecting sets whether the node rejects work, for example because its disk is full.
func (c *Core) SetRejecting(rejecting bool) { c.rejecting = rejecting }

// Ready reports whether the driver has prepared the run.
func (c *Core) Ready(r *Run) bool { return r.gate == gateOpen }

// MarkPreparing marks a run as being prepared although none of its executions wait. It reports false if the
// driver has prepared it already or is doing so.
func (c *Core) MarkPreparing(r *Run) bool {
	if r.gate == gatePreparing || r.gate == gateOpen {
		return false
	}
	r.gate = gatePreparing
	return true
}

// Prepared reports that the driver has prepared the run.
func (c *Core) Prepared(r *Run, now time.Time) {
	if r.gate != gatePreparing {
		return
	}
	r.gate = gateOpen
	ready := r.ready
	r.ready = nil
	for _, e := range ready {
		c.start(e, now)
	}
	c.forget(r)
}

// PrepareFailed holds the run back until the servers assign more of it.
func (c *Core) PrepareFailed(r *Run) {
	if r.gate == gatePreparing {
		r.gate = gateFailed
	}
	c.forget(r)
}

// Unprepare has all runs of a driver prepared again, because its process has ended.
func (c *Core) Unprepare(driver string) {
	for _, r := range c.runs {
		if r.Driver == driver && r.gate != gateFailed {
			r.gate = gateClosed
			c.forget(r)
		}
	}
}

// Fetched delivers the shards of a Fetch.
func (c *Core) Fetched(r *Run, s Shards) {
	r.fetching = false
	for i := range r.window {
		w := &r.window[i]
		index := int(w.partition) - int(s.First)
		wasFetched := index >= 0 && index < len(s.Shards) && s.Shards[index] != nil
		if w.shard == nil && wasFetched {
			w.shard = s.Shards[index]
			w.bytes = w.shard.Bytes()
		}
	}
}

// FetchFailed has the window fetched again after a delay.
func (c *Core) FetchFailed(r *Run, now time.Time) {
	r.fetching = false
	r.nextFetch = now.Add(fetchRetryDelay)
}

// Find returns the live execution with an ID that drivers use, or nil.
func (c *Core) Find(id string) *Execution {
	run, partition, attempt, ok := ParseID(id)
	if !ok {
		return nil
	}
	for _, kind := range [...]wire.Kind{wire.Kind_KIND_PARTITION, wire.Kind_KIND_REDUCE} {
		if r := c.runs[RunKey(run, kind)]; r != nil && r.live[key(partition, attempt)] != nil {
			return r.live[key(partition, attempt)]
		}
	}
	return nil
}

// RunEnd ends a run: nothing more of it will be assigned, and its running executions are stopped. With
// deleted, its data is no longer wanted either.
func (c *Core) RunEnd(id sheaf.RunID, deleted bool, now time.Time) {
	r := c.runs[id]
	if r == nil {
		return
	}
	if r.Kind() == wire.Kind_KIND_PARTITION {
		c.RunEnd(RunKey(id, wire.Kind_KIND_REDUCE), deleted, now)
	}
	r.finished = true
	r.deleted = r.deleted || deleted
	for _, w := range r.window {
		c.cancelPrefetch(w)
	}
	r.queue, r.window = queue{}, nil
	c.pruneActive()
	for _, e := range r.live {
		c.stop(e, StopKilled, now)
	}
	for k, e := range r.builtins {
		c.cancelBuiltin(r, k, e)
	}
	if r.deleted {
		r.unsent = nil
		for k, res := range r.unacked {
			delete(r.unacked, k)
			c.fx.Drop = append(c.fx.Drop, res)
		}
	}
	c.forget(r)
}

// Finished reports whether the run has ended.
func (r *Run) Finished() bool { return r.finished }

// Deleted reports whether the run's data is no longer wanted.
func (r *Run) Deleted() bool { return r.deleted }

// forget drops a run that is over and has nothing left to do and no unacked result.
func (c *Core) forget(r *Run) {
	if !r.finished || c.runs[r.ID] != r || c.isInUse(r) {
		return
	}
	delete(c.runs, r.ID)
	c.fx.Forget = append(c.fx.Forget, r)
	if base := c.runs[r.BaseID()]; base != nil {
		c.forget(base)
	}
}

// isInUse reports whether an execution, the driver or the run's reduce still needs the run.
func (c *Core) isInUse(r *Run) bool {
	return !r.idle() || r.gate == gatePreparing || c.hasReduce(r)
}

// hasReduce reports whether the run's reduce is here. The reduce needs the run's data.
func (c *Core) hasReduce(r *Run) bool {
	return r.Kind() == wire.Kind_KIND_PARTITION && c.runs[RunKey(r.ID, wire.Kind_KIND_REDUCE)] != nil
}

// expectPhase panics if e is in another phase, which is a bug of the caller.
func (c *Core) expectPhase(e *Execution, want Phase) {
	if e.Phase != want {
		panic(fmt.Sprintf("execution: %s is in phase %v, want %v", e.ID, e.Phase, want))
	}
}
