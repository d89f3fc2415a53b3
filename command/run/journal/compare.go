package journal

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/deps"
)

// comparer compares the successes of earlier runs with the present files. Its methods return why one no longer counts, or "". Those
// named revalidate also update the stamps of a success that still counts, for the new journal.
//
// A task that has edited its item in place (member.Modified) does not run again for a change to anything but that item's content, because
// it would apply its edit twice.
type comparer struct {
	run      *run
	earlier  *Earlier
	list     *itemList
	change   commandChange
	named    *namedFinder
	products map[string][]product // by item
}

func newComparer(r *run, e *Earlier, list *itemList, change commandChange) *comparer {
	return &comparer{run: r, earlier: e, list: list, change: change, named: newNamedFinder(r.paths), products: e.history.loadProducts()}
}

// hasStaleCheckpoints reports whether checkpoints exist and are invalid. They have no trace, so a change to any script, or to an
// untraced input, invalidates them.
func (c *comparer) hasStaleCheckpoints() bool {
	saved, _ := fs.Glob(os.DirFS(c.run.dir), "checkpoints/*/checkpoint/*") // the pattern is valid
	if len(saved) == 0 {
		return false
	}
	return c.change.untraced != "" || c.earlier.lastScriptChange().isAfter(c.earlier.history.lastRun().Start)
}

// compareCommand compares what all members of a success depend on, apart from its trace t and its {out}.
func (c *comparer) compareCommand(s *success, t *deps.Trace) (reason string) {
	h := &c.earlier.history
	switch {
	case c.change.all != "":
		return c.change.all
	case s.Outdated:
		return cmp.Or(c.change.untraced, h.Changed, "the command changed")
	case !s.needsFallback(t):
		return ""
	}
	began := s.Run
	if s.Continued { // its checkpoint is older
		began = min(began, h.Since)
	}
	if script := c.earlier.lastScriptChange(); script.isAfter(began) {
		return fmt.Sprintf("%q changed", script.path)
	}
	return c.change.untraced
}

// revalidateOutputs compares the outputs of a success with what its task has left. It drops their versions if it replaces their stamp.
func (c *comparer) revalidateOutputs(s *success) (reason string) {
	p := c.run.paths
	now := p.stampOutputs(s.Outputs, s.Written)
	if now.Content == s.Written.Content {
		isOneFile := now.Visible != 0 && len(s.Outputs) == 1
		if isOneFile || !slices.ContainsFunc(s.Outputs, p.isOutputGone) {
			if now.Visible != s.Written.Visible {
				s.Versions = nil
			}
			s.Written = now
			return ""
		}
	}
	versions, anyIgnored := p.outputVersions(s), false
	for i, name := range s.Outputs {
		switch path := p.outputPath(name); {
		case p.isIgnored(path):
			anyIgnored = true
		case p.isOutputGone(name):
			return fmt.Sprintf("%q is gone", path)
		case p.outputVersion(name) != versions[i]:
			return fmt.Sprintf("%q changed", path)
		}
	}
	if anyIgnored {
		return ""
	}
	// The stamp of all outputs differs, but their versions do not show which one has changed.
	return fmt.Sprintf("%q changed", p.outputPath(s.Outputs[0]))
}

// revalidateMember compares an item with its state after its task. It also sets m.otherModes.
func (c *comparer) revalidateMember(s *success, t *deps.Trace, m *member, item int) (reason string) {
	plan := c.run.plan
	files := plan.statItem(item)
	m.otherModes = plan.Files && files.modes != m.Modes
	now, changed := m.Stamp, true
	if files.stamp.Visible == m.Stamp.Visible {
		now = files.read(m.Stamp, m.Modified)
		changed = now.Content != m.Stamp.Content
	}
	if changed || (m.otherModes && !m.Modified) {
		return fmt.Sprintf("%q changed", plan.label(m.Name))
	}
	m.Stamp = now
	if m.isConsumed() || !s.needsFallback(t) {
		return ""
	}
	return cmp.Or(c.revalidateNamed(s, m, item), c.compareProducts(m))
}

// revalidateNamed compares the files that the command derives from an item with their state after its task.
func (c *comparer) revalidateNamed(s *success, m *member, item int) (reason string) {
	for i, glob := range c.run.plan.namedGlobs(item) {
		old := &namedFile{}
		if k := slices.IndexFunc(m.Named, func(f namedFile) bool { return f.Index == int64(i) }); k >= 0 {
			old = &m.Named[k]
		}
		set := c.named.find(glob)
		now := set.read(old.Stamp)
		isCompared := set.entries <= maxListed && !c.run.paths.isIgnored(unescape(glob))
		if isCompared && now.Content != old.Stamp.Content && !c.acceptsChange(s, m, old, &set) {
			return fmt.Sprintf("%q changed", filepath.Clean(unescape(glob)))
		}
		old.Stamp, old.Count = now, set.count
	}
	return ""
}

// acceptsChange reports whether a success still counts although files that its command names have changed.
func (c *comparer) acceptsChange(s *success, m *member, old *namedFile, now *namedSet) bool {
	// Tasks of one list may share a file, such as a log. If the item was unlisted meanwhile, another task has replaced its result.
	mayBeShared := !s.Unlisted || (now.several && c.run.plan.Files)
	switch {
	case !old.Written: // they are inputs
		return false
	case m.Modified:
		return true
	case !mayBeShared:
		return false
	case now.count < old.Count: // a file was removed
		return false
	}
	return c.mayBeWrittenByTasks(now)
}

// mayBeWrittenByTasks reports whether tasks may have made the last change to a set.
func (c *comparer) mayBeWrittenByTasks(set *namedSet) bool {
	e := c.earlier
	if slices.ContainsFunc(e.history.Runs, func(p period) bool { return p.mayHaveWritten(set.changed) }) {
		return true
	}
	wasReturnedLast := func(f setFile) bool { return f.changed == set.changed && e.writers.Has(e.paths.Resolve(f.path)) }
	return anyHas(e.history.Runs, set.changed) && slices.ContainsFunc(set.all, wasReturnedLast)
}

// compareProducts compares the products of an item.
func (c *comparer) compareProducts(m *member) (reason string) {
	if m.Modified {
		return ""
	}
	for _, p := range c.products[m.Name] {
		if !p.hasChanged() || c.run.paths.isIgnored(p.path) {
			continue
		}
		if isGone(p.path) {
			return fmt.Sprintf("%q is gone", p.path)
		}
		return fmt.Sprintf("%q changed", p.path)
	}
	return ""
}

// mayHaveWrittenOutsideOut reports whether a task may have written files outside {out}. item is any item of the list.
func (c *comparer) mayHaveWrittenOutsideOut(s *success, item int) bool {
	if t := s.trace(); t != nil {
		return slices.ContainsFunc(t.Accesses, func(a deps.Access) bool {
			return a.IsWritten() && deps.Stem(a.Path) == stemOf(s.Members[0].Name)
		})
	}
	return !c.earlier.history.ended || len(c.products) > 0 || len(c.run.plan.namedGlobs(item)) > 0
}
