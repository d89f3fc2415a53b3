package execution

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// Tasks without stated memory reserve the default, and share what the node has not promised to others. Nothing here concerns a run until
// one of its tasks exceeds that reservation. From then on it is *large*: each of its tasks is expected to need the run's estimate.

const (
	// The headroom is the memory that such tasks leave to the agent and the system, and to their own growth between two samples: a
	// sixteenth of the node, or minHeadroom if that is at most a quarter.
	headroomShare    = 16
	minHeadroom      = 256 << 20
	maxHeadroomShare = 4
	// estimateDecay is the inverse of the part by which each smaller task lowers the estimate.
	estimateDecay = 8
)

// SharedMemory returns how much of a node's memory all tasks together may use once one of them exceeds its reservation.
func SharedMemory(total int64) int64 { return total - headroom(total) }

func headroom(total int64) int64 {
	return max(total/headroomShare, min(minHeadroom, total/maxHeadroomShare))
}

// runMemory is what a node has learned about the memory of a run's tasks.
type runMemory struct {
	recent   int64 // the peak of tasks that have ended
	estimate int64 // for the next task
	hasShed  bool  // other tasks were stopped for its next one
}

// memoryUser is a task or a worker of a large run.
type memoryUser struct {
	*usage
	run       *Run
	execution *Execution // nil for an idle worker
	worker    *Worker
}

// isEnding reports whether its memory is about to be free.
func (u memoryUser) isEnding() bool {
	if u.execution != nil {
		return u.execution.Stop != StopNone || u.worker == nil && (u.execution.Exited || u.execution.Held)
	}
	return u.worker.stopping
}

// excess returns how much some bytes are above its reservation.
func (u memoryUser) excess(bytes int64) int64 { return max(bytes-u.run.Need.Memory, 0) }

// memoryUsers returns the tasks and workers of some runs.
func (c *Core) memoryUsers(runs ...*Run) (users []memoryUser) {
	for _, r := range runs {
		for _, e := range r.live {
			if e.holdsCompute {
				users = append(users, memoryUser{e.usage(), r, e, e.Worker})
			}
		}
		for _, w := range c.workers {
			if w.run == r && !w.busy {
				users = append(users, memoryUser{&w.usage, r, nil, w})
			}
		}
	}
	return users
}

// estimateMemory updates the estimate of a run, and whether it is large.
func (c *Core) estimateMemory(r *Run) {
	if !r.Measured.Memory {
		return
	}
	users := c.memoryUsers(r)
	peak, sum := r.memory.recent, int64(0)
	for _, u := range users {
		peak, sum = max(peak, u.peak), sum+u.peak
	}
	r.memory.estimate = min(peak, SharedMemory(c.account.total.Memory))
	if r.stalls() > 0 && len(users) > 1 { // many small tasks may be waiting for their peers beside one large one
		r.memory.estimate = min(r.memory.estimate, sum/int64(len(users)))
		for _, u := range users {
			u.granted = 0
		}
	}
	c.large = slices.DeleteFunc(c.large, func(other *Run) bool { return other == r })
	if peak > r.Need.Memory {
		c.large = append(c.large, r)
	}
}

// memorySlots returns how many tasks of a run fit into the memory of the node.
func (c *Core) memorySlots(r *Run) int {
	if r.memory.estimate <= r.Need.Memory {
		return noWidth
	}
	return int(max(SharedMemory(c.account.total.Memory)/r.memory.estimate, 1))
}

// hasMemory reports whether the memory that large runs use leaves enough for the next task of r, whose reservation fits.
func (c *Core) hasMemory(r *Run) bool {
	if len(c.large) == 0 || c.account.reservations == 0 {
		return true
	}
	if r.memory.estimate <= r.Need.Memory {
		return c.shortfall(r, func(u memoryUser) int64 { return max(u.memory, u.granted) }) <= 0
	}
	users := c.memoryUsers(c.large...)
	claimed, growth := c.account.used.Memory+r.memory.estimate, r.memory.estimate
	for _, u := range users {
		expected := max(u.memory, u.run.memory.estimate)
		claimed, growth = claimed+u.excess(expected), growth+expected-u.memory
	}
	total := c.account.total.Memory
	machineHasIt := len(users) == 0 || growth <= c.availableMemory-headroom(total) // other programs may use it
	return claimed <= SharedMemory(total) && machineHasIt
}

// shortfall returns the bytes that a reservation of r lacks, if each preemptible task uses so much. Other tasks may always exceed their
// reservations.
func (c *Core) shortfall(r *Run, uses func(memoryUser) int64) int64 {
	var excess int64
	for _, u := range c.memoryUsers(c.large...) {
		if u.run.Measured.Preemptible {
			excess += u.excess(uses(u))
		}
	}
	return min(excess, c.account.used.Memory+excess+r.Need.Memory-SharedMemory(c.account.total.Memory))
}

// claimMemory stops tasks that use the memory which a task of r is entitled to, and reports whether that will be enough. A stated amount
// takes precedence over what tasks use beyond their grants, and a guarantee over those too.
func (c *Core) claimMemory(r *Run, isGuaranteed bool, now time.Time) bool {
	switch {
	case r.memory.estimate > r.Need.Memory:
		return false
	case !isGuaranteed && (r.Measured.Memory || c.shortfall(r, func(u memoryUser) int64 { return u.granted }) > 0):
		return false
	}
	r.memory.hasShed = true
	claim := func(u memoryUser) int64 { return max(u.memory, u.granted) }
	c.shed(c.shortfall(r, claim), func(u memoryUser) int64 { return u.excess(claim(u)) }, false, now)
	return true
}

// relieveMemory stops tasks if they have outgrown the node together.
func (c *Core) relieveMemory(now time.Time) {
	if len(c.large) == 0 || c.account.reservations < 2 { // the kernel decides for a task that is alone
		return
	}
	used := c.account.used.Memory // of tasks that share memory, their samples count instead
	for e := range c.live {
		if e.Run.Measured.Memory && e.holdsCompute && e.Worker == nil {
			used += e.ownUsage.memory - e.Need.Memory
		}
	}
	for _, w := range c.workers {
		if w.run.Measured.Memory {
			used += w.usage.memory - w.need.Memory
		}
	}
	total, inUse := c.account.total.Memory, func(u memoryUser) int64 { return u.memory }
	c.shed(used-SharedMemory(total), inUse, false, now)
	c.shed(headroom(total)/2-c.availableMemory, inUse, true, now)
}

// shed stops idle workers and then the youngest tasks, until they free some bytes. It stops only those above their reservation.
func (c *Core) shed(bytes int64, frees func(memoryUser) int64, spareOldest bool, now time.Time) {
	if bytes <= 0 {
		return
	}
	var victims []memoryUser
	for _, u := range c.memoryUsers(c.large...) {
		if u.isEnding() {
			bytes -= frees(u)
		} else if u.run.Measured.Preemptible && u.excess(u.memory) > 0 {
			victims = append(victims, u)
		}
	}
	age := func(u memoryUser) time.Duration {
		if u.execution == nil {
			return -1
		}
		return now.Sub(u.execution.Begun)
	}
	slices.SortFunc(victims, func(a, b memoryUser) int {
		if a.execution == nil || b.execution == nil {
			return cmp.Compare(age(a), age(b))
		}
		return cmp.Or(cmp.Compare(age(a), age(b)), cmp.Compare(b.execution.Partition, a.execution.Partition))
	})
	if spareOldest && len(victims) > 0 {
		victims = victims[:len(victims)-1]
	}
	for _, u := range victims {
		if bytes <= 0 {
			return
		}
		bytes -= frees(u)
		if u.execution == nil {
			c.stopWorker(u.worker)
		} else {
			u.execution.isShed, u.execution.preempted = true, true
			c.EvictExecution(u.execution, now)
		}
	}
}

// exitedWithSharedMemory learns from the end of a task that shares memory, and corrects its result if the kernel has killed it.
func (c *Core) exitedWithSharedMemory(e *Execution, x *driverpb.Exited) {
	r, u := e.Run, e.usage()
	limit, peak := int64(r.Limits.Memory), u.peak
	wasKilled := e.Result.Failure == sheaf.FailMemory && !e.isShed && (!r.Measured.RejectsGrowth || x.Signal == "SIGKILL")
	if wasKilled {
		peak = max(peak, x.PeakMemoryBytes)
		wasAlone := e.beganAlone && c.lastBegun == e || u.granted >= SharedMemory(c.account.total.Memory)
		if wasAlone || u.peak > limit-limit/maxHeadroomShare {
			e.Result.fail(sheaf.OutcomeFailed, sheaf.FailMemory, fmt.Sprintf("killed: it outgrew the node at %s of memory (the node has %s)",
				sheaf.Size(peak).Rounded(), sheaf.Size(c.account.total.Memory).Rounded()))
			peak = 0 // it says little about the others
		} else if peak > r.Need.Memory { // it was faster than the samples, or other programs use the memory
			e.isShed = true
			e.Result.evict(e)
			peak = 2 * max(peak, u.granted) // until it runs alone
		}
	}
	wasLarge := r.memory.recent > r.Need.Memory || u.peak > r.Need.Memory
	if e.isShed {
		r.memory.recent = max(r.memory.recent, peak)
	} else {
		r.memory.recent = max(r.memory.recent-r.memory.recent/estimateDecay, peak)
	}
	if e.Worker == nil || wasKilled || e.isShed { // its process is gone
		c.availableMemory += u.memory
		*u = usage{}
	}
	if wasLarge || e.isShed {
		c.estimateMemory(r)
	}
}

// shedResult makes r the result of a task that was stopped because the node ran short of memory.
func (r *Result) shedResult(e *Execution) {
	const reason = "the node ran short of memory, and the task had stated none"
	if e.Run.Measured.OneAttempt {
		r.fail(sheaf.OutcomeFailed, sheaf.FailMemory, "killed: "+reason+" (set resources.memory, or allow more attempts)")
		return
	}
	r.fail(sheaf.OutcomeLost, sheaf.FailPreempted, reason)
}
