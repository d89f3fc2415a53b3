package execution

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// guaranteeTimeout is how long guaranteed executions go first. The leader repeats its message well within it, while they still wait.
const guaranteeTimeout = 3 * time.Second

// Guarantee makes space for the waiting executions that g covers, and begins them before all others. Executions beyond the numbers in g
// are borrowed. The youngest of them are stopped gracefully, and only if that lets a guaranteed one begin. Repeating g stops no more.
func (c *Core) Guarantee(g *wire.Guarantees, now time.Time) {
	covered := map[*Run]int{}
	var owners []*Run
	c.kept = nil
	for _, x := range g.GetRuns() {
		if r := c.runs[RunKey(sheaf.RunID(x.GetRun()), x.GetKind())]; r != nil {
			covered[r] = int(x.GetExecutions())
			owners = append(owners, r)
			if x.GetKeepSpace() {
				c.kept = append(c.kept, keptSpace{run: r, executions: covered[r]})
			}
		}
	}
	for _, r := range c.runs {
		r.guaranteed = 0
	}
	if c.awaitingWelcome || c.rejecting || c.flushing || c.backlogged {
		return
	}
	c.guaranteedUntil = now.Add(guaranteeTimeout)
	free, staying := c.projectCapacity()
	running := map[*Run]int{}
	var borrowed []*Execution
	for _, e := range staying {
		running[e.Run]++
		if running[e.Run] > covered[e.Run] {
			borrowed = append(borrowed, e)
		}
	}
	slices.Reverse(borrowed)
	for _, r := range owners {
		for range min(covered[r]-running[r], c.Slots(r)-running[r], r.waiting()) {
			if r.gate != gateOpen || c.yieldsToStarving(r, now) {
				break
			}
			isSpared := func(e *Execution) bool { return e.hadStarved && e.Run.Namespace == r.Namespace }
			victims, ok := free.admit(r, c.nextNeed(r), slices.DeleteFunc(slices.Clone(borrowed), isSpared))
			if !ok {
				break
			}
			for _, e := range victims {
				e.preempted = true
				c.EvictExecution(e, now)
			}
			borrowed = slices.DeleteFunc(borrowed, func(e *Execution) bool { return e.preempted })
			running[r]++
			r.guaranteed = running[r]
		}
	}
}

// capacity is a copy of the node's reservations.
type capacity struct {
	account Accountant
	devices deviceAllocator
}

// projectCapacity returns the reservations once the executions that are ending and the idle workers are gone, and the other executions,
// oldest first.
func (c *Core) projectCapacity() (*capacity, []*Execution) {
	free := &capacity{c.account, deviceAllocator{c.devices.all, maps.Clone(c.devices.held)}}
	var staying []*Execution
	for e := range c.live {
		isEnding := e.Phase > Running || e.Stop != StopNone || e.Exited || e.Held
		switch {
		case e.holdsCompute && !isEnding:
			staying = append(staying, e)
		case e.holdsCompute:
			free.release(e.Need, e.Devices)
		case e.holdsDisk:
			free.account.releaseDisk(e.Need.Disk)
		}
	}
	for _, w := range c.workers {
		if !w.busy {
			free.release(w.need, w.devices)
		}
	}
	slices.SortFunc(staying, func(a, b *Execution) int {
		return cmp.Or(a.Begun.Compare(b.Begun), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.ID, b.ID))
	})
	return free, staying
}

func (f *capacity) reserve(n Need, devices []string) {
	f.account.Reserve(n)
	f.devices.reserve(devices)
}

func (f *capacity) release(n Need, devices []string) {
	f.account.Release(n)
	f.devices.release(devices)
}

// admit reserves one execution of r, in place of the first of the borrowed ones that it needs gone. If all of them are not enough, it
// changes nothing.
func (f *capacity) admit(r *Run, need Need, borrowed []*Execution) (victims []*Execution, ok bool) {
	fits := func() bool { return f.account.Fits(need) && f.devices.hasFree(r) }
	n := 0
	for ; n < len(borrowed) && !fits(); n++ {
		f.release(borrowed[n].Need, borrowed[n].Devices)
	}
	ok = fits()
	for _, e := range slices.Backward(borrowed[:n]) { // some may hold nothing that r needs
		f.reserve(e.Need, e.Devices)
		if ok && !fits() {
			f.release(e.Need, e.Devices)
			victims = append(victims, e)
		}
	}
	if ok {
		f.reserve(need, f.devices.pick(r.Limits.Devices, r.DeviceRule, false))
	}
	return victims, ok
}

// hasGuarantee reports whether the next execution of r goes before those of other runs.
func (c *Core) hasGuarantee(r *Run, now time.Time) bool {
	return r.guaranteed > r.holding && r.wantsToBegin() && now.Before(c.guaranteedUntil) && !c.yieldsToStarving(r, now)
}

// starves reports whether the next execution of r has waited for capacity for longer than starvationTimeout.
func (r *Run) starves(now time.Time) bool {
	return isStarving(r.blockedSince, now) || isStarving(r.noDevicesSince, now)
}

// yieldsToStarving reports whether r waives its guarantee for a starving run of its namespace, which only the namespace's own executions
// keep out. A guarantee protects a team from others, and does not order its own runs.
func (c *Core) yieldsToStarving(r *Run, now time.Time) bool {
	return slices.ContainsFunc(c.active, func(other *Run) bool {
		hasOwnGuarantee := other.guaranteed > other.holding
		if other == r || other.Namespace != r.Namespace || !other.wantsToBegin() || hasOwnGuarantee || !other.starves(now) {
			return false
		}
		free, staying := c.projectCapacity()
		own := slices.DeleteFunc(staying, func(e *Execution) bool { return e.Run.Namespace != r.Namespace || e.Run == other })
		_, fits := free.admit(other, c.nextNeed(other), own)
		return fits
	})
}

// chooseGuaranteed returns a run whose next execution is guaranteed and can begin. While one waits, no other may take the space that is
// being freed for it.
func (c *Core) chooseGuaranteed(now time.Time) (next *Run, waits bool) {
	if !now.Before(c.guaranteedUntil) {
		return nil, false
	}
	for _, r := range c.active {
		if !c.hasGuarantee(r, now) {
			continue
		}
		need := c.nextNeed(r)
		hasWorker := c.idleWorker(r) != nil && c.account.fitsDisk(need)
		hasSpace := c.account.Fits(need) && c.devices.hasFree(r)
		if !hasWorker && hasSpace && !c.hasMemory(r) {
			waits = c.claimMemory(r, true, now) || waits // a guarantee covers no more memory than is reserved
			continue
		}
		waits = true
		if r.nextIsReady() && (hasWorker || hasSpace) {
			return r, true
		}
	}
	return nil, waits
}

// keptSpace is the part of the node that stays with a guarantee when its executions end. The work that follows them may be queued on
// another node. A borrower that began in the meantime would only be preempted again.
type keptSpace struct {
	run        *Run
	executions int
}

// leavesKeptSpace reports whether an execution of r that fits now would also fit if all kept space were in use.
func (c *Core) leavesKeptSpace(r *Run, need Need, now time.Time) bool {
	if len(c.kept) == 0 || !now.Before(c.guaranteedUntil) {
		return true
	}
	free := &capacity{c.account, deviceAllocator{c.devices.all, maps.Clone(c.devices.held)}}
	for _, k := range c.kept {
		unused := k.executions - k.run.holding
		if k.run == r && unused > 0 {
			return true
		}
		if k.run.Namespace == r.Namespace && r.starves(now) {
			continue
		}
		for range unused {
			free.admit(k.run, k.run.Need, nil)
		}
	}
	_, fits := free.admit(r, need, nil)
	return fits
}

// MaxPreemptionGrace is how long a preempted task may take to exit, however long its kill_timeout is: another team waits for it.
const MaxPreemptionGrace = time.Minute

// Grace returns the time between the signal and the kill of e, whose task asks for killTimeout.
func (e *Execution) Grace(killTimeout time.Duration) time.Duration {
	if e.preempted {
		return min(killTimeout, MaxPreemptionGrace)
	}
	return killTimeout
}
