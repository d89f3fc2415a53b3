package shard

import (
	"container/heap"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// orderer converts atoms from path order to shard order. It holds them only while that order is unknown.
type orderer interface {
	atomSink
	finisher
}

func newOrderer(r *Rule, c *cutter) orderer {
	switch {
	case r.groupBy != nil:
		return &groupOrderer{rule: r, cutter: c, groups: map[string]*atomBuffer{}}
	case r.partitions > 0:
		return &countOrderer{rule: r, cutter: c}
	}
	return &streamOrderer{c}
}

// streamOrderer passes atoms on immediately.
type streamOrderer struct{ cutter *cutter }

func (o *streamOrderer) put(a *Atom) error      { return o.cutter.put(a) }
func (o *streamOrderer) finish() (int64, error) { return 0, o.cutter.flush() }

// countOrderer holds all atoms, since the size of a partition is known only at the end.
type countOrderer struct {
	rule   *Rule
	cutter *cutter
	inputs inputNames
	atoms  atomBuffer
}

func (o *countOrderer) put(a *Atom) error {
	o.atoms.put(a, &o.inputs)
	return nil
}

func (o *countOrderer) finish() (int64, error) {
	o.cutter.balancer = balancer{parts: o.rule.partitions, atoms: o.atoms.n, bytes: o.atoms.bytes}
	if err := o.atoms.replay(&o.inputs, o.cutter.put); err != nil {
		return 0, err
	}
	return 0, o.cutter.flush()
}

// groupOrderer holds all atoms by key, since the last atom may belong to the first group.
type groupOrderer struct {
	rule      *Rule
	cutter    *cutter
	inputs    inputNames
	groups    map[string]*atomBuffer // by captures, joined by NUL, which names cannot contain
	key       []byte
	rest      atomBuffer
	unmatched sample // atoms in no group
}

func (o *groupOrderer) put(a *Atom) error {
	below := o.rule.relativeToBase(a.Path)
	key, ok := capture(o.rule.groupBy, below, o.key[:0])
	if !ok {
		o.unmatched.add(a.Path)
		if o.rule.groupRest == sheaf.GroupRestKeep {
			o.rest.put(a, &o.inputs)
		}
		return nil
	}
	o.key = key
	g := o.groups[string(o.key)]
	if g == nil {
		g = &atomBuffer{}
		o.groups[string(o.key)] = g
	}
	g.put(a, &o.inputs)
	return nil
}

// capture appends the key of a path to dst: the captures of re, joined by NUL.
func capture(re *regexp.Regexp, path string, dst []byte) (key []byte, ok bool) {
	match := re.FindStringSubmatchIndex(path)
	if match == nil {
		return nil, false
	}
	for i := 2; i < len(match); i += 2 {
		if i > 2 {
			dst = append(dst, 0)
		}
		if match[i] >= 0 {
			dst = append(dst, path[match[i]:match[i+1]]...)
		}
	}
	return dst, true
}

func (o *groupOrderer) finish() (numDropped int64, err error) {
	if o.unmatched.n > 0 && o.rule.groupRest == sheaf.GroupRestError {
		return 0, sheaf.Invalid.Errorf("group_by %q puts %s into no group: %s",
			o.rule.groupBy, pluralize(o.unmatched.n, "matched path", "matched paths"), &o.unmatched).WithField("split.group_by").
			WithHintf(`it sees paths below the base, as in %q; correct it, or set group_rest = "keep" or "drop"`,
				o.rule.relativeToBase(o.unmatched.first[0]))
	}
	keys := slices.Sorted(maps.Keys(o.groups))
	all := make([]*atomBuffer, 0, len(keys)+1)
	for _, k := range keys {
		all = append(all, o.groups[k])
	}
	if o.rest.n > 0 {
		keys, all = append(keys, ""), append(all, &o.rest)
	}
	if o.unmatched.n > o.rest.n {
		numDropped = o.unmatched.n
	}
	var parts []int
	if o.rule.partitions > 0 {
		if parts, err = apportion(o.rule.partitions, all); err != nil {
			return 0, err
		}
	}
	for i, g := range all {
		if err := o.cutter.startGroup(strings.ReplaceAll(keys[i], "\x00", keySeparator)); err != nil {
			return 0, err
		}
		if parts != nil {
			o.cutter.balancer = balancer{parts: parts[i], atoms: g.n, bytes: g.bytes}
		}
		if err := g.replay(&o.inputs, o.cutter.put); err != nil {
			return 0, err
		}
		delete(o.groups, keys[i])
		all[i] = nil // allows the group to be freed
	}
	return numDropped, o.cutter.flush()
}

// keySeparator separates the captures of a key in output for users and tasks.
const keySeparator = "/"

// apportion distributes partitions to groups by size: at least one to each, and never more than it has atoms.
func apportion(partitions int, groups []*atomBuffer) ([]int, error) {
	if len(groups) > partitions {
		return nil,
			invalid("split.partitions", fmt.Sprintf("group_by makes %d groups, and a partition never crosses a group, but partitions is %d",
				len(groups), partitions), fmt.Sprintf("set partitions to %d or more, or leave it out", len(groups)))
	}
	h := make(quotaHeap, len(groups))
	parts := make([]int, len(groups))
	for i, g := range groups {
		h[i], parts[i] = groupQuota{group: i, atoms: g, parts: 1}, 1
	}
	heap.Init(&h)
	for left := partitions - len(groups); left > 0 && len(h) > 0; {
		s := &h[0]
		if int64(s.parts) >= s.atoms.n {
			heap.Pop(&h)
			continue
		}
		s.parts++
		parts[s.group] = s.parts
		left--
		heap.Fix(&h, 0)
	}
	return parts, nil
}

// groupQuota is a group and its number of partitions.
type groupQuota struct {
	group int
	atoms *atomBuffer
	parts int
}

// quotaHeap is a heap with the group of the largest partitions on top: by bytes, then by atoms, then the earliest.
type quotaHeap []groupQuota

func (h quotaHeap) Len() int { return len(h) }
func (h quotaHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	if x, y := float64(a.atoms.bytes)/float64(a.parts), float64(b.atoms.bytes)/float64(b.parts); x != y {
		return x > y
	}
	if x, y := float64(a.atoms.n)/float64(a.parts), float64(b.atoms.n)/float64(b.parts); x != y {
		return x > y
	}
	return a.group < b.group
}
func (h quotaHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *quotaHeap) Push(x any)   { *h = append(*h, x.(groupQuota)) }
func (h *quotaHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	*h = old[:len(old)-1]
	return last
}
