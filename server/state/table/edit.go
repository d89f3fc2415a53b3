package table

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// Edit makes the next version of a table. It belongs to one goroutine, and must not be used after Table was called.
type Edit struct {
	t            Table
	owner        *token
	ownsGroups   bool              // groups is our own copy
	ownsNodes    bool              // nodes is our own copy
	uniformPages [stateCount]*page // full uniform pages, shared wherever one is needed
}

// Edit starts a change of t. t itself does not change.
func (t *Table) Edit() *Edit { return &Edit{t: *t, owner: new(token)} }

// Table ends the edit and returns the new table.
func (e *Edit) Table() *Table {
	if e.ownsNodes {
		e.t.nodes = slices.DeleteFunc(e.t.nodes, func(c NodeCount) bool { return c == NodeCount{Node: c.Node} })
	}
	t := e.t
	e.owner = nil
	return &t
}

// Changed reports whether Set or Transition has changed anything.
func (e *Edit) Changed() bool { return e.ownsGroups }

// Len returns the number of partitions.
func (e *Edit) Len() int { return e.t.n }

// Counts returns the current number of partitions in each state.
func (e *Edit) Counts() Counts { return e.t.counts }

// Row returns the current row of partition i.
func (e *Edit) Row(i int) Row { return e.t.Row(i) }

// View returns the table as it is now. It is valid until the next change, and its NodeCounts may have empty entries.
func (e *Edit) View() *Table { return &e.t }

// Set replaces partition i. A row whose state or attempt changes loses its Copy, which is of the earlier attempt.
func (e *Edit) Set(i int, r Row) {
	if uint(i) >= uint(e.t.n) {
		panic(fmt.Sprintf("table: partition %d of %d", i, e.t.n))
	}
	g, p := e.writablePage(i / pageSize)
	if p.data == nil {
		p.materialize()
	}
	k := i % pageSize
	old := p.state(k)
	if old != r.State || p.u32(colAttempt, k) != r.Attempt {
		r.Copy, r.Runner = 0, RanOnNode
	}
	e.countOnNodes(p, old, p.holders(k), -1)
	e.countOnNodes(p, r.State, r.Holders(), +1)
	if old != r.State {
		e.move(g, p, old, r.State, 1)
	}
	wasDelayed, isDelayed := old == sheaf.PartitionPending && p.started(k) != 0, r.NotBeforeMs() != 0
	if wasDelayed != isDelayed {
		d := 1
		if wasDelayed {
			d = -1
		}
		e.delay(g, p, d)
	}
	p.set(k, &r)
}

// Transition changes the state of each partition in first..last from any state in from to `to`. A valid attempt ends without a result. With
// reset, it also clears failures, losses and delay. It changes untouched pages as a whole.
func (e *Edit) Transition(first, last int, from States, to sheaf.PartitionState, reset bool) {
	for k := first / pageSize; k <= last/pageSize; k++ {
		lo, hi := max(first-k*pageSize, 0), min(last-k*pageSize, e.t.pageLen(k)-1)
		p := e.t.page(k)
		if p == nil || p.data == nil {
			fill := sheaf.PartitionPending
			if p != nil {
				fill = p.fill
			}
			if !from.Has(fill) || fill == to {
				continue
			}
			if lo == 0 && hi == e.t.pageLen(k)-1 {
				e.replace(k, to)
				continue
			}
		} else if p.count(from) == 0 {
			continue
		}
		for i := lo; i <= hi; i++ {
			if r := e.t.Row(k*pageSize + i); from.Has(r.State) && (reset || r.State != to) {
				if r.State == sheaf.PartitionAssigned {
					r.Attempt = 0
				}
				if r.State == sheaf.PartitionPending || to == sheaf.PartitionPending {
					r.StartedMs = 0
				}
				if reset {
					r.Failures, r.Losses, r.Failure = 0, 0, 0
				}
				r.State = to
				e.Set(k*pageSize+i, r)
			}
		}
	}
}

// replace replaces the uniform page k with a uniform page in state s.
func (e *Edit) replace(k int, s sheaf.PartitionState) {
	n := e.t.pageLen(k)
	g := e.writableGroup(k / groupSize)
	old := sheaf.PartitionPending
	if p := g.pages[k%groupSize]; p != nil {
		old = p.fill
	}
	g.counts[old] -= uint32(n)
	g.counts[s] += uint32(n)
	e.t.counts[old] -= n
	e.t.counts[s] += n
	var p *page
	switch {
	case s == sheaf.PartitionPending:
	case n < pageSize:
		p = uniform(nil, n, s)
	default:
		if e.uniformPages[s] == nil {
			e.uniformPages[s] = uniform(nil, n, s)
		}
		p = e.uniformPages[s]
	}
	g.pages[k%groupSize] = p
}

// writablePage returns page k and its group for writing.
func (e *Edit) writablePage(k int) (*group, *page) {
	g := e.writableGroup(k / groupSize)
	p := g.pages[k%groupSize]
	switch {
	case p == nil:
		p = uniform(e.owner, e.t.pageLen(k), sheaf.PartitionPending)
		g.pages[k%groupSize] = p
	case p.owner != e.owner:
		p = p.clone(e.owner)
		g.pages[k%groupSize] = p
	}
	return g, p
}

// writableGroup returns a group for writing.
func (e *Edit) writableGroup(i int) *group {
	if e.owner == nil {
		panic("table: an edit is used after its end")
	}
	if !e.ownsGroups {
		e.t.groups = slices.Clone(e.t.groups)
		e.ownsGroups = true
	}
	g := e.t.groups[i]
	switch {
	case g == nil:
		n := e.t.groupLen(i)
		g = &group{owner: e.owner, pages: make([]*page, (n+pageSize-1)/pageSize)}
		g.counts[sheaf.PartitionPending] = uint32(n)
	case g.owner != e.owner:
		g = &group{owner: e.owner, pages: slices.Clone(g.pages), counts: g.counts, delayed: g.delayed}
	}
	e.t.groups[i] = g
	return g
}

func (e *Edit) move(g *group, p *page, from, to sheaf.PartitionState, n int) {
	p.counts[from] -= uint16(n)
	p.counts[to] += uint16(n)
	g.counts[from] -= uint32(n)
	g.counts[to] += uint32(n)
	e.t.counts[from] -= n
	e.t.counts[to] += n
}

func (e *Edit) delay(g *group, p *page, d int) {
	p.delayed += uint16(d)
	g.delayed += uint32(d)
	e.t.delayed += d
}

// countOnNodes adds d to the counts of the nodes that hold a partition of p in state s.
func (e *Edit) countOnNodes(p *page, s sheaf.PartitionState, h Holders, d int) {
	switch {
	case h.Node == 0:
	case s == sheaf.PartitionAssigned:
		e.writableCount(h.Node).Assigned += uint32(d)
	case s == sheaf.PartitionSucceeded:
		e.writableCount(h.Node).Committed += uint32(d)
		if h.Copy != 0 {
			e.writableCount(h.Copy).Copies += uint32(d)
			p.copied += uint16(d)
		}
	}
}

func (e *Edit) writableCount(node uint32) *NodeCount {
	if !e.ownsNodes {
		e.t.nodes = slices.Clone(e.t.nodes)
		e.ownsNodes = true
	}
	i, ok := findNode(e.t.nodes, node)
	if !ok {
		e.t.nodes = slices.Insert(e.t.nodes, i, NodeCount{Node: node})
	}
	return &e.t.nodes[i]
}

func findNode(nodes []NodeCount, node uint32) (int, bool) {
	return slices.BinarySearchFunc(nodes, node, func(c NodeCount, n uint32) int {
		return int(int64(c.Node) - int64(n))
	})
}
