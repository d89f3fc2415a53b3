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

// maxExpanded limits the files, per merge, that may replace links to directories.
const maxExpanded = 1_000_000

// linkTargets has the targets of the links in one partition's output.
type linkTargets struct {
	byLink   map[string]string // target by the link's path, with all links resolved
	isTarget map[string]bool
}

// findLinkTargets returns nil if there are no links.
func findLinkTargets(files []sheaf.File) *linkTargets {
	links := map[string]string{}
	for i := range files {
		if f := &files[i]; f.Link != "" {
			links[f.Path] = f.Link
		}
	}
	if len(links) == 0 {
		return nil
	}
	a := &linkTargets{byLink: make(map[string]string, len(links)), isTarget: make(map[string]bool, len(links))}
	for from := range links {
		target, err := symlink.Resolve(from, func(p string) (string, error) { return links[p], nil })
		if err == nil { // Collect never lists an unresolvable link, and package result rejects it
			a.byLink[from], a.isTarget[target] = target, true
		}
	}
	return a
}

// annotate sets the item's link fields. The item must still have its original path.
func (a *linkTargets) annotate(it *item) {
	if a == nil {
		return
	}
	it.target = a.byLink[it.file.Path]
	it.maybeTarget = it.file.Link != "" || a.isTarget["."]
	for dest := it.file.Path; !it.maybeTarget && dest != "."; dest = path.Dir(dest) {
		it.maybeTarget = a.isTarget[dest]
	}
}

// originalPath returns the item's path in its partition's output.
func (it *item) originalPath() string { return cmp.Or(it.origin, it.file.Path) }

// moved reports whether the partition's file is no longer at its original path.
func (it *item) moved() bool { return it.replaced || it.originalPath() != it.file.Path }

// byPartition sorts the links of a partition's output after all possible targets.
func byPartition(a, b *item) int {
	order := cmp.Or(cmp.Compare(a.output, b.output), cmp.Compare(a.partition, b.partition))
	if order == 0 && a.needsRelink != b.needsRelink {
		if a.needsRelink {
			return 1
		}
		return -1
	}
	return cmp.Or(order, strings.Compare(a.originalPath(), b.originalPath()))
}

// accept processes an item whose path in the result is final.
func (m *merger) accept(it *item) error {
	if it.maybeTarget {
		if err := m.links.add(it); err != nil {
			return err
		}
	}
	if it.target == "" {
		return m.final.add(it)
	}
	link := *it
	link.needsRelink = true
	return m.links.add(&link)
}

// drop processes an item that another partition's file replaced.
func (m *merger) drop(it *item) error {
	if !it.maybeTarget {
		return nil
	}
	replaced := *it
	replaced.replaced = true
	return m.links.add(&replaced)
}

// relink updates the targets of links and passes the links on.
func (m *merger) relink() error {
	r := relinker{keep: m.final.add, rules: m.rules}
	return m.links.each(func(it *item) error {
		if it.output != r.output || it.partition != r.partition {
			r.output, r.partition, r.targets, r.moved = it.output, it.partition, r.targets[:0], false
		}
		if it.needsRelink {
			return r.link(it)
		}
		r.targets = append(r.targets, it)
		r.moved = r.moved || it.moved()
		return m.ctx.Err()
	})
}

// relinker updates the links of one partition's output at a time.
type relinker struct {
	keep  func(*item) error
	rules []rule

	output, partition uint32
	targets           []*item // possible targets, by original path
	moved             bool    // some targets were renamed or replaced
	expanded          int
}

func (r *relinker) find(original string) *item {
	i, ok := slices.BinarySearchFunc(r.targets, original, func(it *item, original string) int {
		return strings.Compare(it.originalPath(), original)
	})
	if !ok {
		return nil
	}
	return r.targets[i]
}

// itemsUnder returns the items that were in a directory of the partition's output.
func (r *relinker) itemsUnder(dir string) []*item {
	if dir == "." {
		return r.targets
	}
	dest := func(path string) int {
		i, _ := slices.BinarySearchFunc(r.targets, path, func(it *item, path string) int {
			return strings.Compare(it.originalPath(), path)
		})
		return i
	}
	return r.targets[dest(dir+"/"):dest(dir+"0")] // '0' follows '/'
}

func (r *relinker) link(l *item) error {
	if !r.moved {
		return r.keep(l)
	}
	if to := r.find(l.target); to != nil {
		return r.keep(r.redirect(l, l.file.Path, to))
	}
	inside := r.itemsUnder(l.target)
	if !slices.ContainsFunc(inside, (*item).moved) {
		r.retarget(l, l.target)
		return r.keep(l)
	}
	for _, it := range inside {
		r.expanded++
		if r.expanded > maxExpanded {
			return r.conflict(l,
				fmt.Sprintf("leads to a directory with renamed or replaced files, and such links lead to more than %d files in total",
					maxExpanded))
		}
		to, dest := it, l.file.Path+"/"+strings.TrimPrefix(it.originalPath(), strings.TrimPrefix(l.target+"/", "./"))
		if it.replaced && it.target != "" {
			to = r.find(it.target)
			if to == nil {
				return r.conflict(l, fmt.Sprintf("leads to a directory in which %q, a link to another one, was replaced",
					output.Clip(it.originalPath())))
			}
		}
		if err := r.keep(r.redirect(l, dest, to)); err != nil {
			return err
		}
	}
	return nil
}

// redirect returns the item that replaces the link l, or a part of it, at dest: a link to the target, or the file itself if
// another one replaced it.
func (r *relinker) redirect(l *item, dest string, to *item) *item {
	x := *l
	x.file.Path = dest
	if to.replaced {
		x.file, x.origin, x.target = to.file, to.originalPath(), ""
		x.file.Path = dest
		return &x
	}
	r.retarget(&x, to.file.Path)
	return &x
}

// retarget points a link at a path of the result. It leaves the link unchanged if it already points there directly.
func (r *relinker) retarget(l *item, to string) {
	dir := path.Dir(l.file.Path)
	if path.Join(dir, l.file.Link) == to && !strings.Contains(strings.TrimLeft(l.file.Link, "./"), "..") {
		return
	}
	if rel, err := filepath.Rel("/"+dir, "/"+to); err == nil { // never fails for two absolute paths
		l.file.Link = rel
	}
}

func (r *relinker) conflict(l *item, reason string) error {
	name := r.rules[l.output].name
	return sheaf.Conflict.Errorf("merge output %q: link %q of partition %d %s", name, output.Clip(l.originalPath()), l.partition, reason).
		WithField("output." + name).WithHint("link to files instead, or give the directories of each partition unique names")
}
