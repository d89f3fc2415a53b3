package main

import (
	"slices"
	"sort"
	"time"

	"github.com/sheaf-run/agent/server/leader/straggler"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// runLeader runs the leader: it places pending partitions and handles the tail.
func (w *simulation) runLeader() {
	w.schedule()
	if w.mitigation == noMitigation {
		return
	}
	switch {
	case w.now < w.nextCheck:
		w.wakeLeader(w.nextCheck - w.now)
		return
	case len(w.pending) > 0 && w.now < w.nextPendingCheck:
		return
	}
	plan := straggler.Decide(w.request())
	w.nextCheck, w.nextPendingCheck = w.now+minCheckInterval, w.now+max(minCheckInterval, plan.Recheck.Milliseconds())
	for _, b := range plan.Backups {
		w.outcome.backups++
		if b.Replaces {
			w.abandonBackup(b.Partition)
		}
		w.place(b.Partition, w.index(string(b.Node)), true)
	}
	retracted := false
	for _, t := range plan.Retractions {
		n := &w.nodes[w.index(string(t.Node))]
		for range min(t.Most, len(n.queued)) {
			a := n.queued[len(n.queued)-1]
			w.drop(a)
			if len(w.tasks[a.task].attempts) == 0 {
				w.pending = w.pending.Union(sheaf.Ranges{{First: a.task, Last: a.task}})
			}
			w.outcome.retracted++
			retracted = true
		}
	}
	if retracted {
		w.schedule()
	}
	w.wakeLeader(w.nextPendingCheck - w.now)
}

// abandonBackup ends the second attempt at a task.
func (w *simulation) abandonBackup(task int) {
	for _, a := range w.tasks[task].attempts {
		if a.backup {
			w.outcome.wasted += float64(w.now - a.start)
			w.paired += float64(w.now - a.start)
			w.drop(a)
			w.tasks[task].abandoned++
			w.outcome.abandoned++
			return
		}
	}
}

func (w *simulation) index(id string) int {
	return sort.Search(len(w.schedulerNodes), func(i int) bool { return string(w.schedulerNodes[i].ID) >= id })
}

// schedule places pending partitions, the large ones first.
func (w *simulation) schedule() {
	first := scheduler.Largest(w.large, tasks, func(p int) bool { return w.tasks[p].fence == 0 })
	if w.placeReady(first) == 0 {
		w.placeReady(w.pending)
	}
}

// placeReady places partitions that are ready, and returns how many do not fit.
func (w *simulation) placeReady(ready sheaf.Ranges) (left int) {
	if len(ready) == 0 {
		return 0
	}
	for i := range w.schedulerNodes {
		n := &w.nodes[i]
		w.schedulerNodes[i].Assigned = len(n.running) + len(n.queued)
	}
	plan := scheduler.Schedule(scheduler.Request{Job: w.job, Ready: ready, Nodes: w.schedulerNodes})
	for _, p := range plan.Placements {
		for _, x := range p.Partitions {
			for i := x.First; i <= x.Last; i++ {
				w.place(i, w.index(string(p.Node)), false)
			}
			w.pending = subtractRange(w.pending, x)
		}
	}
	return plan.Unplaced
}

// subtractRange returns the ranges without those in x.
func subtractRange(ranges sheaf.Ranges, x sheaf.Range) (out sheaf.Ranges) {
	for _, r := range ranges {
		if r.Last < x.First || r.First > x.Last {
			out = append(out, r)
			continue
		}
		if r.First < x.First {
			out = append(out, sheaf.Range{First: r.First, Last: x.First - 1})
		}
		if r.Last > x.Last {
			out = append(out, sheaf.Range{First: x.Last + 1, Last: r.Last})
		}
	}
	return out
}

func (w *simulation) running() (list []straggler.Running, inFlight, backupCount int, extra float64) {
	w.order = slices.DeleteFunc(w.order, func(a *attempt) bool { return a.done })
	extra = w.paired
	for _, a := range w.order {
		inFlight++
		if a.backup {
			backupCount++
			for _, other := range w.tasks[a.task].attempts {
				if other != a && other.start >= 0 {
					extra += float64(w.now - max(a.start, other.start))
				}
			}
			continue
		}
		if len(list) < straggler.MaxRunning {
			x := straggler.Running{Partition: a.task, Attempt: uint32(a.number), Node: w.schedulerNodes[a.node].ID,
				Age: time.Duration(w.now-a.start) * time.Millisecond, HasBackup: len(w.tasks[a.task].attempts) > 1}
			for _, other := range w.tasks[a.task].attempts {
				if other.backup && other.start >= 0 {
					x.Backup = straggler.BackupStatus{Node: w.schedulerNodes[other.node].ID,
						Age:      time.Duration(w.now-other.start) * time.Millisecond,
						Replaced: w.tasks[a.task].abandoned}
				}
			}
			list = append(list, x)
		}
	}
	return list, inFlight, backupCount, extra
}

func (w *simulation) request() straggler.Request {
	r := straggler.Request{Backups: w.mitigation >= backups, Pending: w.pending.Len(), Durations: &w.durations}
	extra := 0.0
	r.Running, r.InFlight, r.ActiveBackups, extra = w.running()
	r.Overlap = time.Duration(extra) * time.Millisecond
	r.Nodes = w.stragglerNodes
	return r
}

func (w *simulation) stragglerNodes() (list []straggler.Node) {
	for i := range w.nodes {
		n := &w.nodes[i]
		assigned := len(n.running) + len(n.queued)
		list = append(list,
			straggler.Node{ID: w.schedulerNodes[i].ID, Feasible: true, Slots: w.slots, Assigned: assigned,
				Load: float64(assigned) / float64(w.slots)})
	}
	return list
}

// recordETA records the ETA.
func (w *simulation) recordETA(share float64) {
	a := straggler.Backlog{Backups: w.mitigation >= backups, Durations: &w.durations, Slots: w.setup.nodes * w.slots, Window: window}
	a.Running, _, _, _ = w.running()
	for i := range w.tasks {
		if t := &w.tasks[i]; !t.done && !slices.ContainsFunc(t.attempts, func(a *attempt) bool { return a.start >= 0 }) {
			a.Waiting++
		}
	}
	for i := len(w.commitTimes) - 1; i >= 0 && w.commitTimes[i] > w.now-window.Milliseconds(); i-- {
		a.Ends++
	}
	low, high, ok := straggler.ETA(a)
	if ok {
		w.outcome.etas = append(w.outcome.etas, eta{share, float64(w.now), float64(low.Milliseconds()), float64(high.Milliseconds())})
	}
}

// minCheckInterval is the minimum time between two checks of the tail, in ms.
const minCheckInterval = 100

// window is the period over which the leader measures rates.
const window = 10 * time.Second
