package execution

import "time"

const (
	// FastSampleInterval is the time between samples while a run widens, and the age from which a task is sampled. Tasks that sleep for a
	// tenth of a second then lose little of it.
	FastSampleInterval = 10 * time.Millisecond
	// SampleInterval is the usual time between samples. A task allocates about 200 MiB in that time.
	SampleInterval = 100 * time.Millisecond
	// firstSamples is the time for which a new run is sampled fast, since all tasks are busy while they start.
	firstSamples = 100 * time.Millisecond
	// slowStaging is the time from which a staging counts as waiting.
	slowStaging = 100 * time.Millisecond
)

// Measured says what the node measures of a run's tasks, because they have not stated it.
type Measured struct {
	Cores    int  // the node's, if the CPU is unstated; otherwise 0
	HasPeers bool // its tasks may wait for each other

	Memory bool // they share the memory that the node has not promised to others
	// Preemptible means that the default would be enforced as their limit here, so that no task above it could finish before.
	Preemptible bool
	OneAttempt  bool // a task that is stopped for memory must not run again
	// RejectsGrowth means that a task at its limit is not killed. Its allocation fails instead.
	RejectsGrowth bool
}

// IsMeasured reports whether the run needs samples.
func (r *Run) IsMeasured() bool { return r.Measured.Cores > 0 || r.Measured.Memory }

// Sample is the state of a task or a worker at one moment.
type Sample struct {
	Execution *Execution // nil for a worker
	Worker    *Worker
	Busy      bool
	Memory    int64
}

// runSample sums up the samples of one run.
type runSample struct {
	tasks, busy, staging int
	loading              int // workers; they are not among the tasks, because their load says nothing about their items
	oldest               time.Duration
}

// Sampled delivers the samples of a driver's tasks and workers. elapsed is the time since the previous ones, and available is the memory
// that the machine has left.
func (c *Core) Sampled(driver string, samples []Sample, available int64, elapsed time.Duration, now time.Time) {
	c.availableMemory = available
	for _, w := range c.workers {
		if w.run.Driver == driver {
			w.usage.isSampled, w.usage.memory = false, 0 // its process may be gone
		}
	}
	for _, s := range samples {
		s.Worker.usageOr(s.Execution).add(s, elapsed)
	}
	sums := map[*Run]runSample{}
	for e := range c.live {
		if e.Run.Driver == driver && e.Run.IsMeasured() && e.holdsCompute {
			sums[e.Run] = sums[e.Run].plus(e, now)
		}
	}
	for r, sum := range sums {
		c.estimateMemory(r)
		c.observe(r, sum, max(elapsed, time.Millisecond))
	}
	c.relieveMemory(now)
}

// plus adds an execution, and uses up its sample.
func (s runSample) plus(e *Execution, now time.Time) runSample {
	u := e.usage()
	switch {
	case u.isSampled && e.isLoading():
		u.isSampled = false
		s.loading++
	case u.isSampled:
		u.isSampled = false
		s.tasks++
		if u.busy {
			s.busy++
		}
		if !e.Started.IsZero() {
			s.oldest = max(s.oldest, now.Sub(e.Started))
		} else { // its worker waits for its inputs
			s.oldest = max(s.oldest, now.Sub(e.Begun))
		}
	case e.Phase == Staging && !e.isStaged && now.Sub(e.Begun) >= slowStaging:
		s.staging++
	}
	return s
}

// isLoading reports whether e waits only for its worker to become ready.
func (e *Execution) isLoading() bool { return e.Worker != nil && e.isStaged && e.Started.IsZero() }

// NextSample returns the time until the tasks of a driver should be sampled. ok is false if it has none that are measured.
func (c *Core) NextSample(driver string) (delay time.Duration, ok bool) {
	for e := range c.live {
		r := e.Run
		if r.Driver != driver || !r.IsMeasured() || !e.holdsCompute {
			continue
		}
		isNew := r.width.observed < firstSamples && r.width.duration == 0 && r.running > 0 && !e.isLoading()
		if r.Measured.Cores > 0 && r.waiting() > 0 && (isNew || r.width.isRising) {
			return FastSampleInterval, true
		}
		ok = true
	}
	return SampleInterval, ok
}

// sampledUsage is what the samples of a task or worker have shown.
type sampledUsage struct {
	isSampled, busy bool // by the latest sample
	memory, peak    int64
	history         memoryHistory
}

func (u *sampledUsage) add(s Sample, elapsed time.Duration) {
	u.isSampled, u.busy = true, s.Busy
	u.memory, u.peak = s.Memory, max(u.peak, s.Memory)
	u.history.add(s.Memory, elapsed)
}

// usage is what a task or worker uses beyond its reservation.
type usage struct {
	sampledUsage
	granted int64 // the memory that it was expected to need when it began
}

// usage returns the usage of the process that runs e.
func (e *Execution) usage() *usage { return e.Worker.usageOr(e) }

func (w *Worker) usageOr(e *Execution) *usage {
	if w != nil {
		return &w.usage
	}
	return &e.ownUsage
}
