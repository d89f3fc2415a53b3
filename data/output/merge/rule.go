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
	checksTables          bool
	hint                  string // for a conflict
}

func newRule(o sheaf.Output, hasRows bool) (rule, error) {
	r := rule{name: o.Name, merge: cmp.Or(o.Merge, sheaf.MergeUnion), conflict: cmp.Or(o.OnConflict, sheaf.ConflictError)}
	r.hint = sheaf.OutputConflict{}.HintFor(o, hasRows)
	if r.merge == sheaf.MergeConcat {
		r.header, r.checksTables = o.Header, output.ChecksTables(o)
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

func (r rule) conflictError(path string, a, b uint32, relation string) error {
	a, b = min(a, b), max(a, b)
	detail := fmt.Sprintf("%s partitions %d and %d", relation, a, b)
	if a == b { // a renamed file collides with another of the same partition
		detail = fmt.Sprintf("is the new name for a file of partition %d, but already exists", a)
	}
	return sheaf.Conflict.Errorf("merge output %q: %q %s", r.name, output.Clip(path), detail).WithField("output." + r.name).
		WithHint(r.hint)
}

// group has the items of one path. One of them waits until all items below the path are known.
type group struct {
	item          item   // the first item; with "last", the latest
	maxPartition  uint32 // highest partition that wrote the path
	maxDescendant uint32 // highest partition that wrote below the path, plus one

	headers         headerSearch
	headerPartition uint32 // partition with the item's header, plus one; 0 if the item has its own
}

// resolve reads items in tree order, resolves collisions, and passes the remaining items to keep. Items below a path follow it
// immediately, so the open groups are those on the path from the root to the current item.
func (m *merger) resolve(from *sorter, keep func(*item) error) error {
	var open []group
	n := 0
	err := from.each(func(it *item) error {
		n++
		if n%4096 == 0 && m.ctx.Err() != nil {
			return m.ctx.Err()
		}
		for len(open) > 0 && !open[len(open)-1].contains(it) {
			if err := m.closeGroup(open, keep); err != nil {
				return err
			}
			open = open[:len(open)-1]
		}
		above, same := open, (*group)(nil)
		if k := len(open); k > 0 && open[k-1].item.file.Path == it.file.Path {
			above, same = open[:k-1], &open[k-1]
		}
		for i := range above {
			if err := m.addDescendant(&above[i], it); err != nil {
				return err
			}
		}
		if same != nil {
			return m.addDuplicate(same, it, keep)
		}
		open = append(open, group{item: *it, maxPartition: it.partition})
		return nil
	})
	for err == nil && len(open) > 0 {
		err = m.closeGroup(open, keep)
		open = open[:len(open)-1]
	}
	return err
}

// contains reports whether an item has the group's path or is under it.
func (g *group) contains(it *item) bool {
	dir, path := g.item.file.Path, it.file.Path
	return g.item.output == it.output && strings.HasPrefix(path, dir) && (len(path) == len(dir) || path[len(dir)] == '/')
}

// addDescendant records that an item is under the path of g.
func (m *merger) addDescendant(g *group, it *item) error {
	r := m.rules[it.output]
	g.maxDescendant = max(g.maxDescendant, it.partition+1)
	if r.merge == sheaf.MergeConcat || r.conflict == sheaf.ConflictError {
		return r.conflictError(g.item.file.Path, g.item.partition, it.partition, "is a file in one and a directory in the other of")
	}
	return nil
}

// addDuplicate processes another item with g's path.
func (m *merger) addDuplicate(g *group, it *item, keep func(*item) error) error {
	r := m.rules[it.output]
	g.maxPartition = max(g.maxPartition, it.partition)
	switch {
	case r.merge == sheaf.MergeConcat:
		if g.item.file.Link != it.file.Link {
			return r.conflictError(it.file.Path, g.item.partition, it.partition, "is a link, and not the same one, in")
		}
		if it.file.Link != "" {
			return nil
		}
		g.headers.add(r, &g.item, it)
		if err := r.checkParquet(g, it); err != nil {
			return err
		}
		if r.header > 0 {
			if err := r.checkHeader(g, it); err != nil {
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
		return m.drop(&old)
	}
	return r.conflictError(it.file.Path, g.item.partition, it.partition, "was written by both")
}

// closeGroup passes on the pending item of the innermost group, unless it was replaced.
func (m *merger) closeGroup(open []group, keep func(*item) error) error {
	g := &open[len(open)-1]
	it := &g.item
	r := m.rules[it.output]
	if err := g.headers.check(r.name, it.file.Path); err != nil {
		return err
	}
	if r.merge == sheaf.MergeUnion {
		switch r.conflict {
		case sheaf.ConflictRename:
			if g.maxDescendant > 0 {
				it.rename()
			}
		case sheaf.ConflictLast:
			if g.maxDescendant > it.partition+1 {
				return m.drop(it)
			}
			for _, above := range open[:len(open)-1] {
				if above.maxPartition > it.partition {
					return m.drop(it)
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
