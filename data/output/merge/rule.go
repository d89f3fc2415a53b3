package merge

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// rule has the merge settings of one output.
type rule struct {
	name, merge, conflict string
	header                int
}

func newRule(o sheaf.Output) (rule, error) {
	r := rule{name: o.Name, merge: cmp.Or(o.Merge, sheaf.MergeUnion), conflict: cmp.Or(o.OnConflict, sheaf.ConflictError)}
	if r.merge == sheaf.MergeConcat {
		r.header = o.Header
	}
	switch r.merge {
	case sheaf.MergeUnion, sheaf.MergeConcat, sheaf.MergeNone:
	default:
		return r, sheaf.Invalid.Errorf("output %q cannot be merged by %q", o.Name, o.Merge).WithField("merge").
			WithHint(`use "union", "concat" or "none"`)
	}
	switch r.conflict {
	case sheaf.ConflictError, sheaf.ConflictRename, sheaf.ConflictLast:
	default:
		return r, sheaf.Invalid.Errorf("output %q has the unknown on_conflict %q", o.Name, o.OnConflict).WithField("on_conflict").
			WithHint(`use "error", "rename" or "last"`)
	}
	return r, nil
}

func (r rule) conflictOf(path string, a, b uint32, how string) error {
	a, b = min(a, b), max(a, b)
	who := fmt.Sprintf("%s partitions %d and %d", how, a, b)
	if a == b { // a renamed file collides with another of the same partition
		who = fmt.Sprintf("is the new name for a file of partition %d, but already exists", a)
	}
	return sheaf.Conflict.Errorf("merge output %q: %q %s", r.name, output.Clip(path), who).WithField("output." + r.name).
		WithHint(sheaf.OutputConflict{}.Hint(r.merge))
}

// group has the items of one path. One of them waits until all items below the path are known.
type group struct {
	item  item   // the first item; with "last", the latest
	top   uint32 // highest partition that wrote the path
	below uint32 // highest partition that wrote below the path, plus one

	headed uint32 // partition with the item's header, plus one; 0 if the item has its own
}

// resolve reads items in tree order, resolves collisions, and passes the remaining items to keep. Items below a path
// follow it immediately, so the open groups are those on the path from the root to the current item.
func (m *merger) resolve(from *sorter, keep func(*item) error) error {
	var open []group
	n := 0
	err := from.each(func(it *item) error {
		if n++; n%4096 == 0 && m.ctx.Err() != nil {
			return m.ctx.Err()
		}
		for len(open) > 0 && !open[len(open)-1].holds(it) {
			if err := m.settle(open, keep); err != nil {
				return err
			}
			open = open[:len(open)-1]
		}
		above, same := open, (*group)(nil)
		if k := len(open); k > 0 && open[k-1].item.file.Path == it.file.Path {
			above, same = open[:k-1], &open[k-1]
		}
		for i := range above {
			if err := m.meets(&above[i], it); err != nil {
				return err
			}
		}
		if same != nil {
			return m.again(same, it, keep)
		}
		open = append(open, group{item: *it, top: it.partition})
		return nil
	})
	for err == nil && len(open) > 0 {
		err = m.settle(open, keep)
		open = open[:len(open)-1]
	}
	return err
}

// holds reports whether an item has the group's path or lies below it.
func (g *group) holds(it *item) bool {
	dir, path := g.item.file.Path, it.file.Path
	return g.item.output == it.output && strings.HasPrefix(path, dir) && (len(path) == len(dir) || path[len(dir)] == '/')
}

// meets records that an item lies below the path of g.
func (m *merger) meets(g *group, it *item) error {
	r := m.rules[it.output]
	g.below = max(g.below, it.partition+1)
	if r.merge == sheaf.MergeConcat || r.conflict == sheaf.ConflictError {
		return r.conflictOf(g.item.file.Path, g.item.partition, it.partition, "is a file in one and a directory in the other of")
	}
	return nil
}

// again processes another item with g's path.
func (m *merger) again(g *group, it *item, keep func(*item) error) error {
	r := m.rules[it.output]
	g.top = max(g.top, it.partition)
	switch {
	case r.merge == sheaf.MergeConcat:
		if g.item.file.Link != it.file.Link {
			return r.conflictOf(it.file.Path, g.item.partition, it.partition, "is a link, and not the same one, in")
		}
		if it.file.Link != "" {
			return nil
		}
		if r.header > 0 {
			if err := r.sameHeader(g, it); err != nil {
				return err
			}
		}
		return keep(it)
	case r.conflict == sheaf.ConflictRename:
		it.rename()
		return keep(it)
	case r.conflict == sheaf.ConflictLast:
		old := g.item
		g.item = *it
		return m.dropped(&old)
	}
	return r.conflictOf(it.file.Path, g.item.partition, it.partition, "was written by both")
}

// settle passes on the waiting item of the innermost group, if it remains.
func (m *merger) settle(open []group, keep func(*item) error) error {
	g := &open[len(open)-1]
	it := &g.item
	r := m.rules[it.output]
	if r.merge == sheaf.MergeUnion {
		switch r.conflict {
		case sheaf.ConflictRename:
			if g.below > 0 {
				it.rename()
			}
		case sheaf.ConflictLast:
			if g.below > it.partition+1 {
				return m.dropped(it)
			}
			for _, above := range open[:len(open)-1] {
				if above.top > it.partition {
					return m.dropped(it)
				}
			}
		}
	}
	return keep(it)
}

func (it *item) rename() {
	if it.origin == "" {
		it.origin = it.file.Path
	}
	it.file.Path += ".p" + strconv.FormatUint(uint64(it.partition), 10)
}
