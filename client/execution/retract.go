package execution

import (
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Kill stops executions that the servers no longer consider valid. Queued ones are dropped, running ones are
// stopped, and results that are not durable yet are never sent. A result that may have been sent still waits
// for its verdict: it may be committed, which also makes its partition invalid to execute, and the verdict may follow the kill.
func (c *Core) Kill(x *wire.Executions, now time.Time) {
	r := c.runs[RunKey(sheaf.RunID(x.GetRun()), x.GetKind())]
	if r == nil || !validColumns(x) {
		return
	}
	for i := range x.First {
		s := span{first: x.First[i], count: x.Count[i], attempt: x.Attempt[i]}
		if isBuiltin(x.Kind) {
			k := builtinKey{x.Kind, s.attempt}
			if e := r.builtins[k]; e != nil {
				c.cancelBuiltin(r, k, e)
			}
			continue
		}
		r.queue.remove(s)
		r.window = c.dropFrom(r.window, s)
		for _, e := range matching(r.live, s) {
			c.stop(e, StopKilled, now)
		}
	}
	c.pruneActive()
	c.forget(r)
}

// matching returns the items of m that are in s. It walks whichever of the two is smaller.
func matching[T any](m map[uint64]*T, s span) []*T {
	var found []*T
	if int64(s.count) <= int64(len(m)) {
		for i := range s.count {
			if v := m[key(s.first+i, s.attempt)]; v != nil {
				found = append(found, v)
			}
		}
		return found
	}
	for k, v := range m {
		if s.contains(uint32(k>>32), uint32(k)) {
			found = append(found, v)
		}
	}
	return found
}

func (c *Core) dropFrom(w []candidate, s span) []candidate {
	keep := w[:0]
	for _, x := range w {
		if s.contains(x.partition, x.attempt) {
			c.cancelPrefetch(x)
			continue
		}
		keep = append(keep, x)
	}
	clear(w[len(keep):])
	return keep
}

// Retract drops up to limit partitions that have not begun, the last assigned first, and returns them. From
// then on they cannot begin here.
func (c *Core) Retract(run sheaf.RunID, generation, limit uint32) *wire.Executions {
	out := &wire.Executions{Run: string(run), Generation: generation}
	r := c.runs[run]
	if r == nil {
		return out
	}
	for limit > 0 {
		s := r.queue.popBack(limit)
		if s.count == 0 {
			break
		}
		limit -= s.count
		appendSpan(out, s)
	}
	for limit > 0 && len(r.window) > 0 {
		n := len(r.window) - 1
		w := r.window[n]
		r.window[n] = candidate{}
		r.window = r.window[:n]
		c.cancelPrefetch(w)
		limit--
		appendSpan(out, span{first: w.partition, count: 1, attempt: w.attempt})
	}
	c.pruneActive()
	return out
}

// appendSpan adds s to the columns, and joins it to the last range if the two are adjacent.
func appendSpan(x *wire.Executions, s span) {
	if n := len(x.First) - 1; n >= 0 && x.Attempt[n] == s.attempt {
		switch {
		case x.First[n]+x.Count[n] == s.first:
			x.Count[n] += s.count
			return
		case s.end() == x.First[n]:
			x.First[n] = s.first
			x.Count[n] += s.count
			return
		}
	}
	x.First = append(x.First, s.first)
	x.Count = append(x.Count, s.count)
	x.Attempt = append(x.Attempt, s.attempt)
}
