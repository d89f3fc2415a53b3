package merge

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/symlink"
	"github.com/sheaf-run/agent/sheaf"
)

// A link to a file of the same partition leads to that file in the result too, even if the merge renamed or replaced
// files. If the target was renamed, the link is changed. If the target was replaced, the link becomes a copy of the
// file. If files in a linked directory were renamed or replaced, the link becomes a directory of such links and
// files.

// maxUnfolded is the most files, in a merge, that may replace links to directories.
const maxUnfolded = 1_000_000

// aims has the targets of the links in one partition's output.
type aims struct {
	of    map[string]string // target by the link's path, with all links resolved
	goals map[string]bool
}

// aimsOf returns nil if there are no links.
func aimsOf(files []sheaf.File) *aims {
	links := map[string]string{}
	for i := range files {
		if f := &files[i]; f.Link != "" {
			links[f.Path] = f.Link
		}
	}
	if len(links) == 0 {
		return nil
	}
	a := &aims{of: make(map[string]string, len(links)), goals: make(map[string]bool, len(links))}
	for from := range links {
		goal, err := symlink.Resolve(from, func(p string) (string, error) { return links[p], nil })
		if err == nil { // Harvest never lists such a link, and package result refuses it
			a.of[from], a.goals[goal] = goal, true
		}
	}
	return a
}

// note sets the item's fields about links. The item must still have its original path.
func (a *aims) note(it *item) {
	if a == nil {
		return
	}
	it.goal = a.of[it.file.Path]
	it.aimed = it.file.Link != "" || a.goals["."]
	for at := it.file.Path; !it.aimed && at != "."; at = path.Dir(at) {
		it.aimed = a.goals[at]
	}
}

// own returns the item's path in its partition's output.
func (it *item) own() string { return cmp.Or(it.origin, it.file.Path) }

// moved reports whether the partition's file is no longer at its original path.
func (it *item) moved() bool { return it.gone || it.own() != it.file.Path }

// byOwner sorts the links of a partition's output after all possible targets.
func byOwner(a, b *item) int {
	order := cmp.Or(cmp.Compare(a.output, b.output), cmp.Compare(a.partition, b.partition))
	if order == 0 && a.asks != b.asks {
		if a.asks {
			return 1
		}
		return -1
	}
	return cmp.Or(order, strings.Compare(a.own(), b.own()))
}

// settled processes an item whose path in the result is known.
func (m *merger) settled(it *item) error {
	if it.aimed {
		if err := m.linked.add(it); err != nil {
			return err
		}
	}
	if it.goal == "" {
		return m.written.add(it)
	}
	asks := *it
	asks.asks = true
	return m.linked.add(&asks)
}

// dropped processes an item that another partition's file replaced.
func (m *merger) dropped(it *item) error {
	if !it.aimed {
		return nil
	}
	gone := *it
	gone.gone = true
	return m.linked.add(&gone)
}

// relink updates the targets of links and passes the links on.
func (m *merger) relink() error {
	r := relinker{keep: m.written.add, rules: m.rules}
	return m.linked.each(func(it *item) error {
		if it.output != r.output || it.partition != r.partition {
			r.output, r.partition, r.there, r.moved = it.output, it.partition, r.there[:0], false
		}
		if it.asks {
			return r.link(it)
		}
		r.there = append(r.there, it)
		r.moved = r.moved || it.moved()
		return m.ctx.Err()
	})
}

// relinker updates the links of one partition's output at a time.
type relinker struct {
	keep  func(*item) error
	rules []rule

	output, partition uint32
	there             []*item // possible targets, by original path
	moved             bool    // some targets were renamed or replaced
	unfolded          int
}

func (r *relinker) find(own string) *item {
	i, ok := slices.BinarySearchFunc(r.there, own, func(it *item, own string) int { return strings.Compare(it.own(), own) })
	if !ok {
		return nil
	}
	return r.there[i]
}

// below returns the items that were in a directory of the partition's output.
func (r *relinker) below(dir string) []*item {
	if dir == "." {
		return r.there
	}
	at := func(path string) int {
		i, _ := slices.BinarySearchFunc(r.there, path, func(it *item, path string) int { return strings.Compare(it.own(), path) })
		return i
	}
	return r.there[at(dir+"/"):at(dir+"0")] // '0' follows '/'
}

func (r *relinker) link(l *item) error {
	if !r.moved {
		return r.keep(l)
	}
	if to := r.find(l.goal); to != nil {
		return r.keep(r.lead(l, l.file.Path, to))
	}
	inside := r.below(l.goal)
	if !slices.ContainsFunc(inside, (*item).moved) {
		r.point(l, l.goal)
		return r.keep(l)
	}
	for _, it := range inside {
		if r.unfolded++; r.unfolded > maxUnfolded {
			return r.refuse(l,
				fmt.Sprintf("leads to a directory with renamed or replaced files, and such links lead to more than %d files in total",
					maxUnfolded))
		}
		to, way := it, l.file.Path+"/"+strings.TrimPrefix(it.own(), strings.TrimPrefix(l.goal+"/", "./"))
		if it.gone && it.goal != "" {
			if to = r.find(it.goal); to == nil {
				return r.refuse(l, fmt.Sprintf("leads to a directory in which %q, a link to another one, was replaced",
					output.Clip(it.own())))
			}
		}
		if err := r.keep(r.lead(l, way, to)); err != nil {
			return err
		}
	}
	return nil
}

// lead returns the item that replaces the link l, or a part of it, at a path: a link to the target, or the file
// itself if another one replaced it.
func (r *relinker) lead(l *item, at string, to *item) *item {
	x := *l
	x.file.Path = at
	if to.gone {
		x.file, x.origin, x.goal = to.file, to.own(), ""
		x.file.Path = at
		return &x
	}
	r.point(&x, to.file.Path)
	return &x
}

// point sets the target of a link to a path of the result. It keeps the link's text if that already leads there
// directly.
func (r *relinker) point(l *item, to string) {
	dir := path.Dir(l.file.Path)
	if path.Join(dir, l.file.Link) == to && !strings.Contains(strings.TrimLeft(l.file.Link, "./"), "..") {
		return
	}
	if rel, err := filepath.Rel("/"+dir, "/"+to); err == nil { // never fails for two absolute paths
		l.file.Link = rel
	}
}

func (r *relinker) refuse(l *item, why string) error {
	name := r.rules[l.output].name
	return sheaf.Conflict.Errorf("merge output %q: link %q of partition %d %s", name, output.Clip(l.own()), l.partition, why).
		WithField("output." + name).WithHint("link to files instead, or give the directories of each partition unique names")
}
