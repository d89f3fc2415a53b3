package table

import (
	"iter"

	"github.com/sheaf-run/agent/sheaf"
)

// Runner says which of the holders of an attempt has run it, or has taken it from a transient client.
type Runner uint8

// The runners. They are part of the snapshot's format.
const (
	RanOnNode Runner = iota
	RanOnCopy
	RanElsewhere
)

// Holders are the nodes that store something. Node is the one to read from; Copy may be 0.
type Holders struct {
	Node, Copy uint32
	Runner     Runner
}

// Holders returns the holders of the row's attempt.
func (r Row) Holders() Holders { return Holders{r.Node, r.Copy, r.Runner} }

// Has reports whether a node is one of them.
func (h Holders) Has(node uint32) bool { return node != 0 && (h.Node == node || h.Copy == node) }

// Other returns the holder beside one of them, or 0.
func (h Holders) Other(node uint32) uint32 {
	if h.Node == node {
		return h.Copy
	}
	return h.Node
}

// RanOn returns the node of the Runner, or 0.
func (h Holders) RanOn() uint32 { return [...]uint32{h.Node, h.Copy, 0}[h.Runner] }

// Swapped returns them in the other order.
func (h Holders) Swapped() Holders {
	return Holders{h.Copy, h.Node, [...]Runner{RanOnCopy, RanOnNode, RanElsewhere}[h.Runner]}
}

// Without returns the other holder alone.
func (h Holders) Without(node uint32) Holders {
	if h.RanOn() == node || h.Runner == RanElsewhere {
		return Holders{Node: h.Other(node), Runner: RanElsewhere}
	}
	return Holders{Node: h.Other(node)}
}

// Search selects succeeded and failed attempts by their holders.
type Search struct {
	// Match must depend only on its argument.
	Match func(Holders) bool
	// SkipsCopied promises that no succeeded partition with a Copy matches, which saves reading their pages.
	SkipsCopied bool
	// SkipsSucceeded leaves out all of those, and WithFailed includes the failed ones.
	SkipsSucceeded, WithFailed bool
}

// Find yields the partitions from first to last that a search selects, in order.
func (t *Table) Find(first, last int, s Search) iter.Seq[int] {
	var states States
	if !s.SkipsSucceeded {
		states = Set(sheaf.PartitionSucceeded)
	}
	if s.WithFailed {
		states |= Set(sheaf.PartitionFailed)
	}
	return func(yield func(int) bool) {
		// Neighbours mostly have the same holders, and a cluster has few pairs.
		var recent [16]struct {
			Holders
			matches bool
		}
		for k := first / pageSize; k <= min(last, t.n-1)/pageSize && t.n > 0 && states != 0; k++ {
			p := t.page(k)
			if p == nil || p.data == nil || p.count(states) == 0 || s.SkipsCopied && !s.SkipsSucceeded && p.count(states) == int(p.copied) {
				continue
			}
			for i := max(first-k*pageSize, 0); i <= min(last-k*pageSize, int(p.n)-1); i++ {
				h := p.holders(i)
				if !states.Has(p.state(i)) || h.Node == 0 || p.u32(colAttempt, i) == 0 {
					continue
				}
				known := &recent[(h.Node*5+h.Copy)%uint32(len(recent))]
				if known.Holders != h {
					known.Holders, known.matches = h, s.Match(h)
				}
				if known.matches && !yield(k*pageSize+i) {
					return
				}
			}
		}
	}
}

// Holders returns the holders of a partition that Find has yielded. It is much faster than Row.
func (t *Table) Holders(i int) Holders { return t.page(i / pageSize).holders(i % pageSize) }

// SetHolders changes the holders of a partition that Find has yielded, also during that search.
func (e *Edit) SetHolders(i int, h Holders) {
	_, p := e.writablePage(i / pageSize)
	k := i % pageSize
	e.countOnNodes(p, p.state(k), p.holders(k), -1)
	e.countOnNodes(p, p.state(k), h, +1)
	p.setHolders(k, h)
}
