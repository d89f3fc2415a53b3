package uptodate

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// findPin reports whether a task in place must not run again on an item, and returns the directories in which it has rewritten originals.
// changed is from findChanged, and sets has the shared inputs of t.
func (o *originals) findPin(item int, t *deps.Trace, changed []deps.Access, sets deps.Sets) (dirs []journal.PinnedDir, isPinned bool) {
	isRewritten := func(a deps.Access) bool {
		return (a.IsConsumed() || a.Use&(deps.Truncated|deps.Replaced) != 0) && !o.run.paths.Scope.IsIgnored(a.Path)
	}
	var roots, rewritten []string
	for _, value := range o.run.plan.Paths(item) {
		for _, top := range o.resolve([]string{value}) {
			if o.run.plan.isFile(item) && hasEditedFile(t, top) {
				return nil, true
			}
			linked := o.withLinked(top, t)
			roots = append(roots, linked...)
			if slices.ContainsFunc(linked, func(root string) bool { return slices.ContainsFunc(findOwn(changed, root), isRewritten) }) {
				rewritten = append(rewritten, value)
			}
		}
	}
	if len(rewritten) == 0 || slices.ContainsFunc(roots, func(root string) bool { return hasSource(t, sets, root) }) {
		return nil, false
	}
	for _, value := range rewritten {
		if o.isOwnDir(value) {
			dirs = append(dirs, journal.PinnedDir{Path: value, Visible: statPinnedDir(value).Stamp.Visible})
		}
		isPinned = isPinned || len(dirs) > 0 || !runpath.IsDir(value)
	}
	return dirs, isPinned
}

// hasEditedFile reports whether a task has read or appended to a file, and has left other bytes in it.
func hasEditedFile(t *deps.Trace, path string) bool {
	i, found := deps.SearchAccesses(t.Accesses, path)
	if !found {
		return false
	}
	a := t.Accesses[i]
	return a.IsWritten() && a.Stamp.Kind.IsFile() && a.Use&deps.Intact == 0 && a.Use&(deps.Used|deps.Opened|deps.Appended) != 0
}

// hasSource reports whether a task has read a file at or below root, and has left it untouched.
func hasSource(t *deps.Trace, sets deps.Sets, root string) bool {
	has := func(list []deps.Access) bool {
		return slices.ContainsFunc(findBelow(list, root), func(a deps.Access) bool {
			return a.Use&deps.Opened != 0 && a.Stamp.Kind.IsFile() && !a.IsWritten()
		})
	}
	return has(t.Accesses) || slices.ContainsFunc(t.Shared, func(id deps.SetID) bool { return has(sets[id]) })
}

// isOwnDir reports whether a value is or may have been a directory, and belongs to one item. In a directory that several rows name, the
// work of the others would look like a change of the item.
func (o *originals) isOwnDir(value string) bool {
	plan := o.run.plan
	switch {
	case plan.Files:
		return runpath.IsDir(value)
	case runpath.IsGone(value):
		return true
	case !runpath.IsDir(value) || !o.run.paths.IsListable(value):
		return false
	case o.valueCounts == nil:
		o.valueCounts = map[uint64]int32{}
		for item := range plan.Items {
			for _, path := range slices.Compact(slices.Sorted(slices.Values(plan.Paths(item)))) {
				o.valueCounts[xxh3.HashString(path)]++
			}
		}
	}
	return o.valueCounts[xxh3.HashString(value)] == 1
}

// statMember returns the present files of an item that the list need not have.
func statMember(m *journal.Member, isFile bool) stamp.Set {
	return stamp.Stat(strings.Split(m.Name, "\x00"), isFile)
}

// pinKey identifies an item as its task has left it, on any machine.
func pinKey(m *journal.Member) uint64 { return deps.Mix(xxh3.HashString(m.Name), m.Stamp.Content) }

// findLostPin returns an item that is still as a task of a history has edited it, unless kept has its pinKey.
func findLostPin(h *journal.History, kept map[uint64]bool) (item string) {
	h.VisitAll(nil, func(_ int, s *journal.TaskRecord) {
		for i := 0; !s.Void && item == "" && i < len(s.Members); i++ {
			m := &s.Members[i]
			if !s.Pins(m) || kept[pinKey(m)] {
				continue
			}
			if files := statMember(m, h.Files); len(files.Files) > 0 && files.Read(m.Stamp, m.Modified).Content == m.Stamp.Content {
				item = m.Name
			}
		}
	})
	return item
}

// statPinnedDir leaves out what appears when the user merely looks at the files.
func statPinnedDir(dir string) stamp.Set {
	return stamp.Options{Trees: true, Skip: func(path string) bool { return deps.IsNoise(filepath.Base(path)) }}.Stat(dir)
}

// completePin records the digests of a pinned or edited item. Without them, its task would edit a copy of the files again.
func completePin(m *journal.Member, files *stamp.Set) {
	files.Complete()
	for _, d := range m.Dirs {
		new(statPinnedDir(d.Path)).Complete()
	}
}

// hasPinnedChanged reports whether a pinned item has changed. files are its present ones, and differs says that their stamp is another.
func (o *originals) hasPinnedChanged(s *journal.TaskRecord, m *journal.Member, files *stamp.Set, differs bool) bool {
	haveDirsChanged := func() bool {
		return slices.ContainsFunc(m.Dirs, func(d journal.PinnedDir) bool { return statPinnedDir(d.Path).Stamp.Visible != d.Visible })
	}
	looksOther := differs && files.Stamp.Visible != m.Stamp.Visible
	switch {
	case o.run.plan.Files && len(m.Dirs) > 0 && looksOther:
		return haveDirsChanged()
	case m.Modified:
		return differs
	}
	isByOtherRows := looksOther && !s.Held && !s.Unlisted && o.areAsTasksLeft(files.Files)
	return looksOther && !isByOtherRows || haveDirsChanged()
}

// areAsTasksLeft reports whether there are files, and tasks of this command were the last to write each.
func (o *originals) areAsTasksLeft(files []stamp.File) bool {
	return len(files) > 0 && !slices.ContainsFunc(files, func(f stamp.File) bool {
		path := o.run.paths.ResolveDir(f.Path)
		info, err := stamp.Lstat(path)
		return err != nil || !o.edits.matches(path, info) && o.generated.Get(path) != deps.SizeAndTime(info)
	})
}
