package execution

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Listing lists everything that the client has, in ranges.
type Listing struct {
	Queued, Executing, Finished []*wire.Executions
}

// Hello lists everything and pauses: nothing begins until Welcome, so that the executions listed as queued
// are still queued when the reply arrives.
func (c *Core) Hello() Listing {
	c.awaitingWelcome = true
	c.unsent = nil
	var l Listing
	for _, id := range slices.Sorted(maps.Keys(c.runs)) {
		r := c.runs[id]
		r.unsent = nil // Welcome sends all unacked results
		var queued, executing, finished []span
		queued = append(queued, r.queue.spans[r.queue.head:]...)
		for _, w := range r.window {
			queued = append(queued, span{w.partition, 1, w.attempt, w.generation})
		}
		for _, e := range r.live {
			if e.Stop != StopKilled {
				executing = append(executing, span{e.Partition, 1, e.Attempt, e.Generation})
			}
		}
		for _, res := range r.unacked {
			if res.Orphan {
				continue
			}
			finished = append(finished, span{res.Partition, 1, res.Attempt, res.Generation})
		}
		l.Queued = appendListing(l.Queued, r.BaseID(), r.Kind(), queued)
		l.Executing = appendListing(l.Executing, r.BaseID(), r.Kind(), executing)
		l.Finished = appendListing(l.Finished, r.BaseID(), r.Kind(), finished)
		for _, e := range r.builtins {
			s := []span{{0, 1, e.Attempt, e.Generation}}
			switch {
			case e.Result != nil:
				l.Finished = appendListing(l.Finished, id, e.Kind, s)
			case e.busy:
				l.Executing = appendListing(l.Executing, id, e.Kind, s)
			default:
				l.Queued = appendListing(l.Queued, id, e.Kind, s)
			}
		}
	}
	return l
}

// appendListing appends spans, one message a generation, in order and joined.
func appendListing(to []*wire.Executions, run sheaf.RunID, kind wire.Kind, spans []span) []*wire.Executions {
	slices.SortFunc(spans, func(a, b span) int {
		return cmp.Or(cmp.Compare(a.generation, b.generation), cmp.Compare(a.first, b.first), cmp.Compare(a.attempt, b.attempt))
	})
	var x *wire.Executions
	for _, s := range spans {
		if x == nil || x.Generation != s.generation {
			x = &wire.Executions{Run: string(run), Generation: s.generation, Kind: kind}
			to = append(to, x)
		}
		appendSpan(x, s)
	}
	return to
}

// Welcome handles the leader's reply to Hello. It kills the executions that the reply names, continues the others, and resends
// every unacked result. It forgets runs with nothing left: the leader describes a run again before it assigns more of it.
func (c *Core) Welcome(w *wire.Welcome, now time.Time) {
	for _, x := range w.GetKill() {
		c.Kill(x, now)
	}
	c.awaitingWelcome = false
	c.lease = now.Add(time.Duration(w.GetLeaseMs()) * time.Millisecond)
	for e := range c.live {
		e.reported = false // a new leader does not know which executions run
	}
	for _, r := range c.runs {
		if r.gate == gateFailed {
			r.gate = gateClosed // the report of the failure may have been lost with the stream
		}
		for _, res := range r.unacked {
			c.fx.Send = append(c.fx.Send, res)
		}
		for _, e := range r.builtins {
			if e.Result != nil {
				c.fx.Send = append(c.fx.Send, e.Result)
			}
		}
		if !c.isInUse(r) {
			delete(c.runs, r.ID)
			c.fx.Forget = append(c.fx.Forget, r)
		}
	}
	c.startBuiltins(now)
}

// Adopt adds an execution that was started before this process.
func (c *Core) Adopt(r *Run, partition, attempt, generation uint32, started time.Time, state []byte, devices []string) *Execution {
	e := &Execution{
		Run: r, Kind: r.Kind(), Partition: partition, Attempt: attempt, Generation: generation,
		ID:   string(sheaf.NewExecutionID(r.BaseID(), int(partition), attempt)),
		Need: r.Need, Begun: started, Started: started, Phase: Running, State: state, Saved: true, Devices: devices,
	}
	r.add(e)
	c.live[e] = struct{}{}
	c.reserve(e)
	e.takeCore()
	return e
}

// AdoptResult adds a durable result that was not acked before this process started, or a result that requests a verdict on an orphan.
func (c *Core) AdoptResult(res *Result) {
	res.Run.unacked[key(res.Partition, res.Attempt)] = res
	if !c.awaitingWelcome {
		c.fx.Send = append(c.fx.Send, res)
	}
}
