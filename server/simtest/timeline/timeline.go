// Package timeline orders the events of a simulation.
package timeline

import "container/heap"

// Timeline holds functions that are scheduled for a simulated time. The zero value is empty.
type Timeline struct {
	events events
	added  uint64
}

// Add schedules do. Events at the same time happen in the order in which they were added.
func (t *Timeline) Add(timeMs int64, do func()) {
	t.added++
	heap.Push(&t.events, event{timeMs, t.added, do})
}

// Next removes the next event and returns it. It returns false if none is left.
func (t *Timeline) Next() (timeMs int64, do func(), ok bool) {
	if len(t.events) == 0 {
		return 0, nil, false
	}
	e := heap.Pop(&t.events).(event)
	return e.timeMs, e.do, true
}

type event struct {
	timeMs int64
	added  uint64
	do     func()
}

type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].timeMs < e[j].timeMs || e[i].timeMs == e[j].timeMs && e[i].added < e[j].added
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	old := *e
	x := old[len(old)-1]
	*e = old[:len(old)-1]
	return x
}
