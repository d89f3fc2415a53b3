package shard

import (
	"fmt"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// checkPartners fails if a match of a join's first block would be dropped. Later blocks may be catalogues, so theirs are only noted.
func (t *combiner) checkPartners(x *expr) error {
	for _, part := range x.operands {
		if err := t.checkPartners(part); err != nil {
			return err
		}
	}
	if x.kind != kindJoin || t.cutter.rule.groupRest == sheaf.GroupRestDrop ||
		slices.ContainsFunc(x.operands, func(part *expr) bool { return part.outer }) {
		return nil
	}
	var alone sample
	err := t.addUnpaired(x, x.operands[0], &alone)
	for _, part := range x.operands[1:] {
		if err == nil {
			err = t.addUnpaired(x, part, &t.unused)
		}
	}
	if err != nil || alone.n == 0 {
		return err
	}
	return sheaf.Invalid.Errorf("the join has no partner for %s of its first block: %s", pluralize(alone.n, "path", "paths"), &alone).
		WithField("split.combine").
		WithHint(`correct the names or the keys, put a catalogue last, or write group_rest = "drop" in the split`)
}

// addUnpaired adds the matches below a part of a join whose keys form no tuple.
func (t *combiner) addUnpaired(join, part *expr, to *sample) error {
	for _, below := range part.operands {
		if err := t.addUnpaired(join, below, to); err != nil {
			return err
		}
	}
	if part.kind != kindOver {
		return nil
	}
	byKey := t.leafSets[part.leafIndex].byKey
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		if len(t.joinOperands(join, key)) > 0 {
			continue
		}
		if err := byKey[key].replay(&t.inputs, func(a *Atom) error { to.add(a.Path); return nil }); err != nil {
			return err
		}
	}
	return nil
}

func (t *combiner) warnings() []string {
	if t.unused.n == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s no partner in the join, and no task: %s", pluralize(t.unused.n, "path has", "paths have"), &t.unused)}
}
