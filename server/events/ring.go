package events

import (
	"math"
	"slices"
	"unsafe"

	"github.com/sheaf-run/agent/sheaf"
)

// ring holds the newest events of a topic, in order of their entries.
type ring struct {
	maxBytes int // bytes
	events   []sheaf.Event
	bytes    int
	dropped  uint64 // entry of the newest event that was dropped
}

// eventSize returns about how many bytes an event takes.
func eventSize(e *sheaf.Event) int {
	return int(unsafe.Sizeof(*e)) + len(e.Type) + len(e.Key) + len(e.Namespace) + len(e.Job) + len(e.Node) + len(e.Was) + len(e.Status) +
		len(e.Reason) + len(e.By) +
		len(e.Partitions)*int(unsafe.Sizeof(sheaf.Range{}))
}

func (r *ring) push(e sheaf.Event) {
	r.events = append(r.events, e)
	r.bytes += eventSize(&e)
	out := 0
	for r.bytes > r.maxBytes && out < len(r.events)-1 {
		r.bytes -= eventSize(&r.events[out])
		r.dropped = r.events[out].Index
		out++
	}
	if out > 0 {
		clear(r.events[:out]) // the array behind the slice would keep them alive
		r.events = r.events[out:]
	}
}

// forget drops the events that match. Readers may still have the old slice.
func (r *ring) forget(matches func(sheaf.Event) bool) {
	if !slices.ContainsFunc(r.events, matches) {
		return
	}
	r.events = slices.DeleteFunc(slices.Clone(r.events), matches)
	r.bytes = 0
	for i := range r.events {
		r.bytes += eventSize(&r.events[i])
	}
}

// since returns the events of the entries after an index. It never splits the events of one entry. complete is the last entry whose events
// are complete.
func (r *ring) since(after uint64, limit int) (events []sheaf.Event, complete uint64) {
	first, _ := slices.BinarySearchFunc(r.events, after, func(e sheaf.Event, after uint64) int {
		if e.Index > after {
			return 1
		}
		return -1
	})
	rest := r.events[first:]
	if len(rest) <= limit {
		return rest, math.MaxUint64
	}
	end := limit
	for end < len(rest) && rest[end].Index == rest[limit-1].Index {
		end++
	}
	return rest[:end], rest[end-1].Index
}
