package main

import (
	"container/heap"
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/server/leader/straggler"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// Measures against tails; each includes the ones before it.
const (
	noMitigation = iota // placed partitions stay on their node until they end
	retract             // partitions waiting on a busy node move to an idle one
	backups             // slow partitions get a second attempt
	largestFirst        // partitions known to be much larger go first
)

// setup is the conditions of a simulation.
type setup struct {
	nodes, slots, tasks int
	mitigation          int
	seed                uint64
	load                load
}

// reactionTime is the time from a report to the leader's resulting action, in ms.
const reactionTime = 20

// attempt is an execution.
type attempt struct {
	task, number int
	node         int
	start, end   int64 // ms; began is -1 while it waits
	done         bool
	backup       bool // a second attempt
}

// unitBytes is the number of bytes of a partition of size 1.
const unitBytes = 1 << 20

type task struct {
	attempts  []*attempt // valid ones
	fence     int
	size      float64
	abandoned int // abandoned backups
	done      bool
}

type node struct {
	running, queued []*attempt
}

// event is the end of an attempt or, if that is nil, a turn of the leader.
type event struct {
	time    int64
	attempt *attempt
}

type eventHeap []event

func (e eventHeap) Len() int           { return len(e) }
func (e eventHeap) Less(i, j int) bool { return e[i].time < e[j].time }
func (e eventHeap) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e *eventHeap) Push(x any)        { *e = append(*e, x.(event)) }
func (e *eventHeap) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

// simulation is a simulated cluster with one run. The scheduler and the straggler decisions are the agent's own; nodes, time
// and the log are simulated.
type simulation struct {
	setup
	now              int64
	events           eventHeap
	nodes            []node
	tasks            []task
	schedulerNodes   []scheduler.Node
	job              *sheaf.Job
	pending          sheaf.Ranges
	large            []uint32   // large partitions, as reported by the split
	order            []*attempt // started attempts, in order; ended ones are dropped from the front
	durations        straggler.Sketch
	commitTimes      []int64 // times when partitions were committed
	wakeups          map[int64]bool
	outcome          outcome
	paired           float64 // ms that finished pairs of attempts ran concurrently
	nextCheck        int64   // the tail is not checked before this time
	nextPendingCheck int64   // while partitions are pending, it is not checked before this time
}

// outcome is the result of a simulation.
type outcome struct {
	makespan  float64 // ms
	committed float64 // ms of the committed attempts
	first     float64 // ms that the first attempts take, or would have taken
	wasted    float64 // ms of the attempts that were not committed
	paired    float64 // ms in which two attempts at the same partition ran concurrently
	backups   int
	won       int // backups that finished first
	abandoned int // backups abandoned for another
	retracted int // partitions retracted from busy nodes
	steps     []step
	etas      []eta
}

// step is a change in the number of busy slots.
type step struct {
	time  int64
	delta int
}

// eta is the prediction when a share of the run was done.
type eta struct {
	share     float64
	time      float64
	low, high float64
}

// etaCheckpoints are the shares of the run at which the ETA is recorded.
var etaCheckpoints = []float64{0.25, 0.5, 0.75, 0.9}

func simulate(s setup) outcome {
	w := &simulation{setup: s, nodes: make([]node, s.nodes), tasks: make([]task, s.tasks), wakeups: map[int64]bool{},
		job:     &sheaf.Job{Type: sheaf.JobBatch, Datacenters: []string{"*"}, Task: sheaf.Task{Driver: "mock"}},
		pending: sheaf.Ranges{{First: 0, Last: s.tasks - 1}},
	}
	for i := range w.nodes {
		n := &sheaf.Node{ID: sheaf.NodeID(fmt.Sprintf("n%03d", i)), Session: 1, Status: sheaf.NodeReady, Eligible: true, Datacenter: "dc1",
			Resources: sheaf.Resources{CPU: 1 << 20, Memory: 1 << 40, Disk: 1 << 40, Pids: 1 << 20},
			Drivers:   []sheaf.NodeDriver{{Name: "mock", Healthy: true}}}
		w.schedulerNodes = append(w.schedulerNodes, scheduler.Node{Node: n, Joined: true, Slots: s.slots})
	}
	w.sizes()
	for i := range w.tasks {
		w.outcome.first += w.draw(i, 1, i%s.nodes)
	}
	w.runLeader()
	for len(w.commitTimes) < s.tasks {
		e := heap.Pop(&w.events).(event)
		w.now = e.time
		switch {
		case e.attempt == nil:
			delete(w.wakeups, e.time)
			w.runLeader()
		case !e.attempt.done:
			w.commit(e.attempt)
		}
	}
	w.outcome.makespan = float64(w.now)
	w.outcome.paired = w.paired
	return w.outcome
}

// sizes draws the sizes of the partitions.
func (w *simulation) sizes() {
	var l shard.Largest
	for i := range w.tasks {
		w.tasks[i].size = 1
		if w.load.size != nil {
			w.tasks[i].size = w.load.size(rand.New(rand.NewPCG(w.seed, uint64(i)<<8)))
		}
		l.Add(i, int64(unitBytes*w.tasks[i].size))
	}
	if w.mitigation >= largestFirst {
		w.large = l.Partitions()
	}
}

// draw returns an attempt's random duration. It depends only on the seed, the attempt and the node, not on the
// measures.
func (w *simulation) draw(task, number, node int) float64 {
	return w.tasks[task].size * w.load.duration(rand.New(rand.NewPCG(w.seed, uint64(task)<<8|uint64(number))), node)
}

func (w *simulation) wakeLeader(ms int64) {
	at := w.now + max(ms, 1)
	if !w.wakeups[at] {
		w.wakeups[at] = true
		heap.Push(&w.events, event{time: at})
	}
}

// place queues the next attempt at a task on a node, and starts it if a slot is free.
func (w *simulation) place(task, node int, backup bool) {
	t := &w.tasks[task]
	t.fence++
	a := &attempt{task: task, number: t.fence, node: node, start: -1, backup: backup}
	t.attempts = append(t.attempts, a)
	w.nodes[node].queued = append(w.nodes[node].queued, a)
	w.startQueued(node)
}

func (w *simulation) startQueued(at int) {
	n := &w.nodes[at]
	for len(n.running) < w.slots && len(n.queued) > 0 {
		a := n.queued[0]
		n.queued = n.queued[1:]
		a.start = w.now
		a.end = w.now + max(int64(math.Round(w.draw(a.task, a.number, at))), 1)
		n.running = append(n.running, a)
		w.outcome.steps = append(w.outcome.steps, step{w.now, 1})
		w.order = append(w.order, a)
		heap.Push(&w.events, event{a.end, a})
	}
}

// drop ends an attempt, whether or not it has started.
func (w *simulation) drop(a *attempt) {
	a.done = true
	if a.start >= 0 {
		w.outcome.steps = append(w.outcome.steps, step{w.now, -1})
	}
	n := &w.nodes[a.node]
	n.running = without(n.running, a)
	n.queued = without(n.queued, a)
	w.tasks[a.task].attempts = without(w.tasks[a.task].attempts, a)
	w.startQueued(a.node)
}

func without(list []*attempt, a *attempt) []*attempt {
	var out []*attempt
	for _, x := range list {
		if x != a {
			out = append(out, x)
		}
	}
	return out
}

// commit commits an attempt and ends the other one.
func (w *simulation) commit(a *attempt) {
	t := &w.tasks[a.task]
	t.done = true
	w.outcome.committed += float64(w.now - a.start)
	if a.backup {
		w.outcome.won++
	}
	for _, other := range t.attempts {
		if other != a && other.start >= 0 {
			w.outcome.wasted += float64(w.now - other.start)
			w.paired += float64(w.now - max(other.start, a.start))
		}
	}
	for _, x := range append([]*attempt(nil), t.attempts...) {
		w.drop(x)
	}
	w.durations.Add(uint32(w.now - a.start))
	w.commitTimes = append(w.commitTimes, w.now)
	for _, share := range etaCheckpoints {
		if len(w.commitTimes) == int(share*float64(w.setup.tasks)) {
			w.recordETA(share)
		}
	}
	w.wakeLeader(reactionTime)
}
