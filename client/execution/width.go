package execution

import (
	"math"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
)

const (
	// maxBusyWindow bounds the time over which the share of busy tasks is averaged. Below it, that is the duration of a task, so that a
	// pause of long tasks does not start many more.
	maxBusyWindow = 30 * time.Second
	// minBusyWindow averages several samples for short tasks too.
	minBusyWindow = 200 * time.Millisecond
	// shortTask is the duration below which tasks are cheap to start in excess, and cores idle between them otherwise.
	shortTask = 50 * time.Millisecond
	// stallTimeout is how long tasks that may spin for each other run without an exit until one more starts.
	stallTimeout = 30 * time.Second
	// settleTime is how long the slots of a run must not have grown until they count as settled.
	settleTime = 2 * time.Second
	// settleGrowth is the relative growth that is only noise.
	settleGrowth = 0.25
	// noWidth is the width of a run that only its reservations limit.
	noWidth = math.MaxInt32
)

// width estimates how many tasks of a run keep the node's cores busy.
type width struct {
	tasks    int           // that may run; less than the cores means as many
	staging  int           // executions that may be staged in addition
	idle     float64       // the recent share of tasks that were not busy
	observed time.Duration // the time that the samples cover
	duration time.Duration // of recent tasks
	stalled  time.Duration // the sampled time since the last exit
	hasLong  bool          // the last sample had a task that is not short
	isRising bool          // the last sample has called for more tasks than it may add

	highest   int           // slots so far
	unchanged time.Duration // the sampled time since they grew
}

// maxRunning returns how many tasks of r may run concurrently, for the cores.
func (r *Run) maxRunning() int {
	if r.Measured.Cores == 0 {
		return noWidth
	}
	wanted := max(r.width.tasks, r.Measured.Cores)
	if r.awaitsPeaks() { // but tasks that wait may be waiting for each other
		return min(wanted, r.Measured.Cores+int(r.width.stalled/stallTimeout))
	}
	return wanted + r.stalls()
}

// awaitsPeaks reports whether r must not widen yet. A task that waits may need its memory only later, and these tasks cannot run again.
func (r *Run) awaitsPeaks() bool {
	m := r.Measured
	return m.Memory && m.OneAttempt && !m.HasPeers && r.memory.successes < m.Cores
}

// stalls returns how often tasks that may wait for each other have run for stallTimeout since the last exit.
func (r *Run) stalls() int {
	if !r.Measured.HasPeers {
		return 0
	}
	return int(r.width.stalled / stallTimeout)
}

// maxHolding returns how many executions of r may have begun, for the cores.
func (r *Run) maxHolding() int { return min(r.maxRunning()+r.width.staging, noWidth) }

// hasCore reports whether e may start. A worker has had its core since it began.
func (r *Run) hasCore(e *Execution) bool { return e.holdsCore || r.running < r.maxRunning() }

func (e *Execution) takeCore() {
	if !e.holdsCore {
		e.holdsCore = true
		e.Run.running++
	}
}

func (e *Execution) releaseCore() {
	if e.holdsCore {
		e.holdsCore = false
		e.Run.running--
	}
}

// startThrottled starts the staged executions that have waited for a core.
func (c *Core) startThrottled(now time.Time) {
	c.throttled = slices.DeleteFunc(c.throttled, func(r *Run) bool {
		if len(r.ready) > 0 {
			c.openGate(r) // its queue may be empty
		}
		for r.gate == gateOpen && len(r.ready) > 0 && r.hasCore(r.ready[0]) {
			e := r.ready[0]
			r.ready = r.ready[1:]
			c.startNow(e, now)
		}
		return len(r.ready) == 0
	})
}

// observe updates the width from one sample of the run's tasks, which covers the elapsed time.
func (c *Core) observe(r *Run, s runSample, elapsed time.Duration) {
	w, cores := &r.width, float64(r.Measured.Cores)
	w.hasLong, w.isRising = s.oldest >= briefTask, false
	if s.tasks+s.loading > 0 {
		w.stalled += elapsed
	}
	if s.tasks > 0 && !r.hasShortTasks() && cores > 0 {
		w.observed += elapsed
		window := min(max(w.duration, s.oldest, minBusyWindow), maxBusyWindow, w.observed)
		w.idle += min(float64(elapsed)/float64(window), 1) * (1 - float64(s.busy)/float64(s.tasks) - w.idle)
		// Tasks that mostly wait get a surplus, or cores would idle whenever they all wait at the same time.
		const surplus, minBusy = 3, 1e-4
		wanted := min(int(cores*(1+surplus*w.idle*w.idle)/max(1-w.idle, minBusy)), c.account.Slots(r.Need))
		w.tasks = min(wanted, max(w.tasks, 2*s.tasks))
		w.isRising = wanted > w.tasks && !r.awaitsPeaks()
	}
	// Staging is waiting, until staged executions queue up for the cores.
	w.staging = max(0, r.running+2*s.staging-len(r.ready)-r.maxRunning())
	w.unchanged += elapsed
	if slots := c.Slots(r); float64(slots) > float64(w.highest)*(1+settleGrowth) {
		w.highest, w.unchanged = slots, 0
	}
}

// hasShortTasks reports whether tasks of r are cheap to start in excess. Workers never are, because each must load.
func (r *Run) hasShortTasks() bool {
	return r.WorkerKey == "" && r.width.duration > 0 && r.width.duration < shortTask && !r.width.hasLong
}

// observeExit updates the width after a task has run for some time.
func (c *Core) observeExit(r *Run, took time.Duration) {
	const smoothing = 4
	w := &r.width
	r.memory.stallsUsed = 0
	w.stalled, took = 0, max(took, time.Microsecond)
	if w.duration == 0 {
		w.duration = took
	}
	w.duration += (took - w.duration) / smoothing
	if r.Measured.Cores > 0 && r.hasShortTasks() {
		w.tasks = min(r.maxRunning()+1, c.account.Slots(r.Need))
	}
}

// Width describes what limits the slots of r. It is nil if r is not measured.
func (c *Core) Width(r *Run) *wire.Width {
	if !r.IsMeasured() {
		return nil
	}
	w := &wire.Width{Settled: r.width.unchanged >= settleTime}
	switch forMemory, fit := c.memorySlots(r), c.account.Slots(r.Need); {
	case forMemory < fit && forMemory <= r.maxHolding():
		w.Memory = r.memory.lasting
	case r.maxHolding() < fit:
		w.Cores, w.AwaitsPeaks = uint32(r.Measured.Cores), r.awaitsPeaks()
	}
	return w
}
