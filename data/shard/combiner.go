package shard

import (
	"fmt"
	"maps"
	"math"
	"math/bits"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// maxData is the maximum number of data of a combination. The manifest of a hundred million pairs is about a gigabyte.
const maxData = 100_000_000

// combiner creates the shards of a combination. It holds the atoms of each over in front-coded form, but never the
// product, which it generates tuple by tuple.
type combiner struct {
	*combination
	cutter     *cutter
	inputs     inputNames
	leafSets   []*leafSet
	collectors []*collector
	stack      []Atom             // the current tuple
	sorted     map[*expr][]string // keys of joins and groups, filled when needed
	unused     sample             // matches of the later blocks of joins that have no partner
}

// leafSet has the atoms of one over.
type leafSet struct {
	key       *regexp.Regexp
	rule      *Rule
	all       atomBuffer             // without a key
	byKey     map[string]*atomBuffer // by captures, joined by NUL, which names cannot contain
	unmatched sample                 // atoms that the key does not match
	inputs    *inputNames
	buf       []byte
}

func newCombiner(c *combination, cut *cutter) *combiner {
	t := &combiner{combination: c, cutter: cut, sorted: map[*expr][]string{}}
	for _, o := range c.leaves {
		s := &leafSet{key: o.key, rule: o.rule, byKey: map[string]*atomBuffer{}, inputs: &t.inputs}
		t.leafSets = append(t.leafSets, s)
		t.collectors = append(t.collectors, newCollector(o.rule, s))
	}
	return t
}

func (s *leafSet) put(a *Atom) error {
	if s.key == nil {
		s.all.put(a, s.inputs)
		return nil
	}
	key, ok := capture(s.key, s.rule.relativeToBase(a.Path), s.buf[:0])
	if !ok {
		s.unmatched.add(a.Path)
		return nil
	}
	s.buf = key
	h := s.byKey[string(key)]
	if h == nil {
		h = &atomBuffer{}
		s.byKey[string(key)] = h
	}
	h.put(a, s.inputs)
	return nil
}

// finish creates all tuples.
func (t *combiner) finish() (numDropped int64, err error) {
	for _, s := range t.leafSets {
		if s.unmatched.n > 0 {
			return 0, sheaf.Invalid.Errorf("key %q does not match: %s of %s",
				s.key, &s.unmatched, pluralize(s.unmatched.n, "path", "paths")).
				WithField(s.rule.field+".key").WithHintf("it sees paths below the mount, as in %q; correct it, or narrow the glob",
				s.rule.relativeToBase(s.unmatched.first[0]))
		}
	}
	if err := t.checkPartners(t.root); err != nil {
		return 0, err
	}
	n := t.count(t.root, "")
	if err := t.checkSize(n); err != nil {
		return 0, err
	}
	if parts := t.cutter.rule.partitions; parts > 0 {
		sum := int64(0)
		if err := t.each(t.root, "", func(string) error {
			for i := range t.stack {
				sum += t.stack[i].Size
			}
			return nil
		}); err != nil {
			return 0, err
		}
		t.cutter.balancer = balancer{parts: parts, atoms: int64(n), bytes: sum}
	}
	if err := t.each(t.root, "", func(key string) error {
		return t.cutter.tuple(strings.ReplaceAll(key, "\x00", keySeparator), t.stack)
	}); err != nil {
		return 0, err
	}
	return 0, t.cutter.flush()
}

// checkSize rejects a product that is too large, before generating it.
func (t *combiner) checkSize(n uint64) error {
	kind := t.root.kind
	if batch := uint64(max(t.cutter.rule.batch, 0)); batch > 0 && !t.cutter.rule.stable && (n-1)/batch >= sheaf.MaxPartitions && n > 0 {
		return tooManyPartitions("split.combine", fmt.Sprintf("%s makes %s, %d per partition", kind, formatDataCount(n), batch))
	}
	if n > maxData {
		return sheaf.Invalid.Errorf("%s makes %s", kind, formatDataCount(n)).WithField("split.combine").WithLimitf("%d data", maxData).
			WithHint("narrow the globs, or match directories")
	}
	return nil
}

func formatDataCount(n uint64) string {
	if n == math.MaxUint64 {
		return "more data than can be counted"
	}
	return fmt.Sprintf("%d data", n)
}

// each generates the data of x in order, one at a time, on the stack. If x is looked up by key, it generates only
// those with the key.
func (t *combiner) each(x *expr, key string, yield func(key string) error) error {
	switch x.kind {
	case kindOver:
		h := t.leafAtoms(x, key)
		if h == nil {
			return nil
		}
		return h.replay(&t.inputs, func(a *Atom) error {
			t.stack = append(t.stack, *a)
			err := yield(key)
			t.stack = t.stack[:len(t.stack)-1]
			return err
		})
	case kindUnion:
		for _, part := range x.operands {
			if err := t.each(part, key, yield); err != nil {
				return err
			}
		}
		return nil
	case kindCross:
		return t.product(x.operands, key, "", func(partKeys string) error {
			if t.crossKeys && !x.byKey {
				return yield(partKeys)
			}
			return yield(key)
		})
	}
	for _, k := range t.iterationKeys(x, key) {
		var err error
		if x.kind == kindJoin {
			err = t.product(t.joinOperands(x, k), k, "", func(string) error { return yield(k) })
		} else {
			err = t.groupDatum(x, k, yield)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// iterationKeys returns the keys that a join or group iterates over.
func (t *combiner) iterationKeys(x *expr, key string) []string {
	if x.byKey {
		return []string{key}
	}
	return t.keys(x)
}

// product generates the cartesian product of parts; the first part is the outermost loop. yield gets the keys of a tuple's
// parts, appended to prefix.
func (t *combiner) product(parts []*expr, key, prefix string, yield func(partKeys string) error) error {
	if len(parts) == 0 {
		return nil
	}
	return t.each(parts[0], key, func(partKey string) error {
		partKeys := prefix
		if t.crossKeys {
			partKeys = joinKeys(prefix, partKey)
		}
		if len(parts) == 1 {
			return yield(partKeys)
		}
		return t.product(parts[1:], key, partKeys, yield)
	})
}

// joinKeys joins two keys like the captures of one. Either may be empty.
func joinKeys(a, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + "\x00" + b
}

// joinOperands returns the parts of a join that form the tuples of a key: all parts if all have the key, else the outer
// ones that have it.
func (t *combiner) joinOperands(x *expr, key string) []*expr {
	var present, outer []*expr
	for _, part := range x.operands {
		if t.count(part, key) == 0 {
			continue
		}
		present = append(present, part)
		if part.outer {
			outer = append(outer, part)
		}
	}
	if len(present) == len(x.operands) {
		return present
	}
	return outer
}

// groupDatum generates the only datum of a key.
func (t *combiner) groupDatum(x *expr, key string, yield func(string) error) error {
	mark := len(t.stack)
	var all []Atom
	for _, part := range x.operands {
		if err := t.each(part, key, func(string) error {
			all = append(all, t.stack[mark:]...)
			return nil
		}); err != nil {
			return err
		}
	}
	if len(all) == 0 {
		return nil
	}
	t.stack = append(t.stack, all...)
	err := yield(key)
	t.stack = t.stack[:mark]
	return err
}

func (t *combiner) leafAtoms(x *expr, key string) *atomBuffer {
	if s := t.leafSets[x.leafIndex]; x.byKey {
		return s.byKey[key]
	} else {
		return &s.all
	}
}

// count returns the number of data of x or, if x is looked up by key, of those with the key. It saturates at the
// maximum value.
func (t *combiner) count(x *expr, key string) uint64 {
	switch x.kind {
	case kindOver:
		if h := t.leafAtoms(x, key); h != nil {
			return uint64(h.n)
		}
		return 0
	case kindUnion:
		sum := uint64(0)
		for _, part := range x.operands {
			sum = saturatingAdd(sum, t.count(part, key))
		}
		return sum
	case kindCross:
		return t.productSize(x.operands, key)
	}
	sum := uint64(0)
	for _, k := range t.iterationKeys(x, key) {
		switch {
		case x.kind == kindJoin:
			sum = saturatingAdd(sum, t.productSize(t.joinOperands(x, k), k))
		case slices.ContainsFunc(x.operands, func(part *expr) bool { return t.count(part, k) > 0 }):
			sum = saturatingAdd(sum, 1)
		}
	}
	return sum
}

// productSize returns the number of tuples of a product; without parts it is zero.
func (t *combiner) productSize(parts []*expr, key string) uint64 {
	if len(parts) == 0 {
		return 0
	}
	n := uint64(1)
	for _, part := range parts {
		high, low := bits.Mul64(n, t.count(part, key))
		n = low
		if high > 0 {
			n = math.MaxUint64
		}
	}
	return n
}

func saturatingAdd(a, b uint64) uint64 {
	sum, carry := bits.Add64(a, b, 0)
	if carry > 0 {
		return math.MaxUint64
	}
	return sum
}

// keys returns the keys for which x has data, in bytewise order.
func (t *combiner) keys(x *expr) []string {
	if list, ok := t.sorted[x]; ok {
		return list
	}
	all := map[string]struct{}{}
	t.addKeys(x, all)
	t.sorted[x] = slices.Sorted(maps.Keys(all))
	return t.sorted[x]
}

func (t *combiner) addKeys(x *expr, to map[string]struct{}) {
	if x.kind == kindOver {
		for k := range t.leafSets[x.leafIndex].byKey {
			to[k] = struct{}{}
		}
		return
	}
	for _, part := range x.operands {
		if part.byKey {
			t.addKeys(part, to)
		}
	}
}

// emptyError returns the error for an empty combination whose parts all have atoms.
func (t *combiner) emptyError() error {
	e := sheaf.Invalid.Errorf("%s makes nothing, though every glob matched", t.root.kind).WithField("split.combine").
		WithHint("correct the keys, or set allow_empty = true")
	var seen []string
	for i, s := range t.leafSets {
		if len(s.byKey) > 0 {
			first := slices.Min(slices.Collect(maps.Keys(s.byKey)))
			seen = append(seen, fmt.Sprintf("input %q has %s such as %q", t.cutter.rule.inputs[t.leaves[i].rule.onlyInput].Name,
				pluralize(int64(len(s.byKey)), "key", "keys"), strings.ReplaceAll(first, "\x00", keySeparator)))
		}
	}
	if len(seen) > 0 {
		e.Msg += ": " + strings.Join(seen, "; ")
	}
	return e
}
