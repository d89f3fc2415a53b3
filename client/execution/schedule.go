package execution

import (
	"time"

	"cmp"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// schedule starts waiting executions while there is capacity. Each step picks the run that uses least of the node for its weight.
func (c *Core) schedule(now time.Time) {
	if !c.mayBegin(now) {
		return
	}
	c.startThrottled(now)
	for _, r := range c.active {
		c.openGate(r)
		c.fillWindow(r, now)
	}
	mayHaveSpace := !c.account.Full() || len(c.workers) > 0
	if mayHaveSpace && c.storing < maxStoring && !c.backlogged {
		c.evictWorker(now)
		c.beginWaiting(now)
	}
	c.startPaced(now)
	c.prefetch()
}

func (c *Core) mayBegin(now time.Time) bool {
	return !c.awaitingWelcome && !c.rejecting && !c.flushing && !now.After(c.lease)
}

func (c *Core) beginWaiting(now time.Time) {
	emptied := false
	for {
		r := c.choose(now)
		if r == nil {
			break
		}
		c.beginOne(r, now)
		emptied = emptied || r.waiting() == 0
	}
	if emptied {
		c.pruneActive()
	}
}

// openGate has the driver prepare the run, unless that was already requested.
func (c *Core) openGate(r *Run) {
	if r.gate == gateClosed {
		r.gate = gatePreparing
		c.fx.Prepare = append(c.fx.Prepare, r)
	}
}

// choose returns the run whose next partition begins, nil if none can. A partition that has not fitted for longer than
// starvationTimeout blocks the others, so that small ones never starve a large one.
func (c *Core) choose(now time.Time) *Run {
	if r, waits := c.chooseGuaranteed(now); waits {
		return r
	}
	var best *Run
	starved := false
	for _, r := range c.active {
		if !r.wantsToBegin() || !r.nextIsReady() {
			continue
		}
		need := c.nextNeed(r)
		if c.idleWorker(r) != nil && c.account.fitsDisk(need) {
			return r // it takes nothing from the others
		}
		if c.account.CanEverFit(need) && !c.devicesAvailable(r, now) {
			continue
		}
		fits := c.account.Fits(need)
		if fits && !c.hasMemory(r) {
			if c.claimMemory(r, false, now) {
				return nil // nobody else may take it
			}
			if r.Measured.Memory && r.holding > 0 { // it is as wide as it can be
				continue
			}
			fits = false
		}
		if !fits && c.account.CanEverFit(need) {
			if r.blockedSince.IsZero() {
				r.blockedSince = now
			}
			starved = starved || isStarving(r.blockedSince, now)
			continue
		}
		if fits && !c.leavesKeptSpace(r, need, now) {
			continue
		}
		if r.memory.hasShed {
			return r
		}
		if best == nil || hasPrecedence(r, best) {
			best = r
		}
	}
	if starved {
		return nil
	}
	return best
}

// hasPrecedence orders runs by current use for their weight, then by executions begun for their weight. Of the stages of one
// pipeline, the later one goes first, so that samples finish one after another.
func hasPrecedence(a, b *Run) bool {
	if a.Depth != b.Depth && cmp.Or(a.FirstStage, a.ID) == cmp.Or(b.FirstStage, b.ID) {
		return a.Depth > b.Depth
	}
	x, y := a.used/float64(a.Weight), b.used/float64(b.Weight)
	if x != y {
		return x < y
	}
	if a.pass != b.pass {
		return a.pass < b.pass
	}
	return a.ID < b.ID
}

func (c *Core) nextNeed(r *Run) Need {
	n := r.Need
	if len(r.window) > 0 {
		n.Disk += r.window[0].bytes
	}
	return n
}

func (c *Core) beginOne(r *Run, now time.Time) {
	need := c.nextNeed(r)
	var w candidate
	if len(r.window) > 0 {
		w = r.window[0]
		r.window[0] = candidate{}
		r.window = r.window[1:]
		if w.prefetch != nil {
			c.prefetchBytes -= w.bytes
		}
	} else {
		s := r.queue.pop(1)
		w = candidate{partition: s.first, attempt: s.attempt, generation: s.generation}
	}
	hadStarved := r.starves(now)
	r.blockedSince, r.noDevicesSince, r.memory.hasShed = time.Time{}, time.Time{}, false
	r.memory.stallsUsed = r.stalls()
	c.minPass = max(c.minPass, r.pass)
	r.pass += 1 / float64(r.Weight)
	e := &Execution{
		Run: r, Kind: r.Kind(), Partition: w.partition, Attempt: w.attempt, Generation: w.generation,
		ID:    string(sheaf.NewExecutionID(r.BaseID(), int(w.partition), w.attempt)),
		Shard: w.shard, Prefetch: w.prefetch, Need: need, Begun: now, hadStarved: hadStarved,
	}
	r.add(e)
	c.live[e] = struct{}{}
	if !c.account.CanEverFit(need) {
		if w.prefetch != nil {
			c.fx.CancelPrefetch = append(c.fx.CancelPrefetch, w.prefetch)
		}
		e.Result = newResult(e)
		e.Result.fail(sheaf.OutcomeFailed, sheaf.FailDisk,
			"its shard of "+sheaf.Size(w.bytes).String()+" and its disk of "+r.Limits.Disk.String()+" are more than this node has")
		c.store(e)
		return
	}
	e.beganAlone, e.ownUsage.granted, c.lastBegun = c.account.reservations == 0, r.memory.lasting, e
	c.reserve(e)
	if r.Stages {
		c.fx.Stage = append(c.fx.Stage, e)
		return
	}
	c.start(e, now)
}

func (c *Core) reserve(e *Execution) {
	e.holdsCompute, e.holdsDisk = true, true
	e.share = c.dominantShare(e.Run, e.Need)
	e.Run.used += e.share
	e.Run.holding++
	e.Run.widest = max(e.Run.widest, e.Run.holding)
	if e.Run.WorkerKey != "" {
		c.bindWorker(e)
		return
	}
	c.account.Reserve(e.Need)
	if e.Devices == nil { // otherwise it was re-attached with them
		e.Devices = c.devices.pick(e.Run.Limits.Devices, e.Run.DeviceRule, false)
	}
	c.devices.reserve(e.Devices)
}

// dominantShare returns the fraction of the node that an execution of r uses.
func (c *Core) dominantShare(r *Run, need Need) float64 {
	return max(need.share(c.account.total), c.devices.share(r.Limits.Devices))
}

// release returns the reservations of e: all but the disk when its program has exited, and the disk when its outputs are in their
// final location.
func (c *Core) release(e *Execution, disk bool) {
	if e.holdsCompute {
		e.holdsCompute = false
		e.releaseCore()
		part := e.Need
		if e.holdsDisk {
			part.Disk = 0
		}
		if e.Worker != nil {
			e.Worker.busy = false
			if e.isShed && !e.Worker.stopping { // its process is gone, and the next one must find memory anew
				c.stopWorker(e.Worker)
			}
		} else {
			c.account.Release(part)
			c.devices.release(e.Devices)
		}
		r := e.Run
		r.holding--
		r.used -= e.share
		if r.used < 1e-9 {
			r.used = 0
		}
	}
	if disk && e.holdsDisk {
		e.holdsDisk = false
		c.account.releaseDisk(e.Need.Disk)
	}
}

// releaseDisk returns disk that an execution held longer than its other reservations.
func (a *Accountant) releaseDisk(bytes int64) {
	a.used.Disk -= bytes
	if a.used.Disk < 0 {
		panic("execution: more disk was released than reserved")
	}
}

// fillWindow moves partitions from the front of the queue of a run with shards into its window, and requests
// the missing shards.
func (c *Core) fillWindow(r *Run, now time.Time) {
	if !r.Shards {
		return
	}
	if len(r.window) <= windowLen/2 && r.queue.count > 0 {
		w := make([]candidate, len(r.window), windowLen)
		copy(w, r.window)
		for len(w) < windowLen {
			s := r.queue.pop(uint32(windowLen - len(w)))
			if s.count == 0 {
				break
			}
			for i := range s.count {
				w = append(w, candidate{partition: s.first + i, attempt: s.attempt, generation: s.generation})
			}
		}
		r.window = w
	}
	if r.fetching || now.Before(r.nextFetch) {
		return
	}
	for i, w := range r.window {
		if w.shard != nil {
			continue
		}
		n := 1
		for i+n < len(r.window) && r.window[i+n].shard == nil && r.window[i+n].partition == w.partition+uint32(n) {
			n++
		}
		r.fetching = true
		c.fx.Fetch = append(c.fx.Fetch, Fetch{Run: r, First: w.partition, Count: uint32(n)})
		return
	}
}

func newResult(e *Execution) *Result {
	return &Result{Run: e.Run, Kind: e.Kind, Partition: e.Partition, Attempt: e.Attempt, Generation: e.Generation, ExitCode: -1}
}

func (c *Core) assignBuiltin(r *Run, x *wire.Executions, now time.Time) {
	for _, attempt := range x.Attempt {
		k := builtinKey{x.Kind, attempt}
		if r.builtins[k] != nil {
			continue
		}
		r.builtins[k] = &Execution{Run: r, Kind: x.Kind, Attempt: attempt, Generation: x.Generation, ID: builtinID(r.ID, x.Kind, attempt),
			Begun: now}
	}
	c.startBuiltins(now)
}
