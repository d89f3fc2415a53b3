package scheduler

import (
	"math"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// LocalRequest is the part of a request whose partitions have preferences.
type LocalRequest struct {
	*Locality
	// IsFresh reports whether a partition is pending and was never placed. Others have no preference any more.
	IsFresh func(partition int) bool
	// Pending is the number of ready partitions, which may be more than Request.Ready lists.
	Pending int
	// OnlyListed forbids placing other fresh partitions instead of those in Request.Ready.
	OnlyListed bool
	// Overtakes means that nodes start these partitions before other queued work, as for a later stage of a pipeline.
	Overtakes bool
}

// localFill is one plan for a run with preferences.
type localFill struct {
	*Request
	candidates []candidate
	own        map[*candidate][]uint32 // the partitions that prefer each candidate, and that this plan has not looked at
	left       int                     // how many more partitions may be placed
	taken      sheaf.Ranges            // placed by this plan, or not to be; in any order
}

// fillLocal is fill and assignRanges for a run with preferences. It places retries and partitions without a preference, then each
// node's own partitions, and then others from the front, so that no slot waits. It returns how many fewer it placed than Ready lists.
func fillLocal(r *Request, candidates []candidate) (unplaced int) {
	f := &localFill{Request: r, candidates: candidates, own: map[*candidate][]uint32{}, left: r.Ready.Len()}
	r.Local.bind(candidates)
	budgets, spare, best := 0, 0, math.Inf(-1)
	for i := range candidates {
		c := &candidates[i]
		budgets, spare, best = budgets+c.budget, spare+c.spare(), max(best, c.preference)
	}
	if spare == 0 || f.left == 0 {
		return f.left
	}
	f.taken = f.classify()
	if n := f.taken.Len(); n > 0 {
		fill(candidates, n)
		assignRanges(candidates, f.taken, r.Retries, r.Job.Retry.OtherNode)
		f.settle()
	}

	// An even share would give most nodes nothing of a small run, although they have the inputs and idle slots.
	free := func(c candidate) int { return countAtLevel(&c, 1-c.preference+1e-9) }
	left := f.left
	ignoresQueues := r.Local.Overtakes && !slices.ContainsFunc(candidates, func(c candidate) bool { return free(c) > 0 })
	for i := range candidates {
		if c := &candidates[i]; c.preference >= best-localityWeight { // affinities and guarantees count more
			if c.quota = min(left, c.spare()); !ignoresQueues {
				c.quota = min(c.quota, free(*c))
			}
			f.assignOwn(c)
			left -= c.placed
		}
	}
	f.settle()

	fill(candidates, f.left)
	for i := range candidates {
		c := &candidates[i]
		f.assignOwn(c)
		if r.Local.Pending <= budgets { // near the end, the preferred node may well have a slot before this one
			c.quota = min(c.quota, max(c.placed, c.slots-c.Assigned-c.planned))
		}
	}
	var others sheaf.Ranges
	subtract(r.Ready, coalesce(f.taken), func(x sheaf.Range) { others = append(others, x) })
	assignRanges(candidates, others, nil, false)
	f.settle()
	return f.left
}

// classify finds the candidates' own partitions, and returns the listed ones that prefer no candidate.
func (f *localFill) classify() (indifferent sheaf.Ranges) {
	l := f.Local
	for _, x := range f.Ready {
		for p := x.First; p <= x.Last; p++ {
			switch c := l.preferred(p); {
			case c == nil || !l.IsFresh(p):
				indifferent = indifferent.Add(p)
			case c != nil && l.OnlyListed:
				f.own[c] = append(f.own[c], uint32(p))
			}
		}
	}
	if l.OnlyListed {
		return indifferent
	}
	for i := range l.queues {
		q := &l.queues[i]
		if q.candidate == nil || q.candidate.spare() == 0 {
			continue
		}
		for len(q.partitions) > 0 && !l.IsFresh(int(q.partitions[0])) {
			q.partitions = q.partitions[1:]
		}
		f.own[q.candidate] = q.partitions
	}
	return indifferent
}

// assignOwn gives a candidate the partitions that prefer it, up to its quota.
func (f *localFill) assignOwn(c *candidate) {
	if c.quota == 0 {
		return
	}
	own := f.own[c]
	for ; len(own) > 0 && c.placed < c.quota; own = own[1:] {
		if p := int(own[0]); f.Local.IsFresh(p) {
			c.assign(p, p)
			f.taken = append(f.taken, sheaf.Range{First: p, Last: p})
		}
	}
	f.own[c] = own
}

// settle ends a step, so that the next one divides what is left.
func (f *localFill) settle() {
	for i := range f.candidates {
		c := &f.candidates[i]
		f.left -= c.placed
		c.planned += c.placed
		c.quota, c.placed = 0, 0
	}
}
