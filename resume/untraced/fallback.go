// Package untraced judges the results that have no complete trace. It guesses the files of a task from the paths that the command derives
// from its item, from files that are named after the item, and from the scripts below the working directory.
package untraced

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Fallback compares the results of earlier runs that have no trace. Its methods return why one no longer counts, or "".
type Fallback struct {
	Origins  *origins
	Named    *NamedFinder
	Products map[string][]Product // by item

	// Accept has changed files count as they are now. Only missing outputs are then a reason.
	Accept bool
	// BelongsToItems reports whether a file is compared with some item, or lists the items.
	BelongsToItems func(path string) bool

	history *journal.History
	writers *deps.Writers
	paths   *runpath.Paths
	modules []string
	changes func() changes // computed when it is first needed
}

// New returns the fallback for a command with arguments. modules has further directories with its scripts.
func New(h *journal.History, writers *deps.Writers, p *runpath.Paths, args, modules []string) *Fallback {
	products := loadProducts(h)
	c := &Fallback{history: h, writers: writers, paths: p, modules: modules, Products: products, Named: NewNamedFinder(p),
		Origins: &origins{history: h, products: products, command: strings.Join(args, " ")}}
	c.BelongsToItems = func(string) bool { return false }
	c.changes = sync.OnceValue(c.findChanges)
	return c
}

// RevalidateNamed compares the files that the command derives from an item, which are globs, with their state after its task.
func (c *Fallback) RevalidateNamed(s *journal.TaskRecord, m *journal.Member, globs []string) (reason string) {
	for i, glob := range globs {
		old := &journal.NamedFile{}
		if k := slices.IndexFunc(m.Named, func(f journal.NamedFile) bool { return f.Index == int64(i) }); k >= 0 {
			old = &m.Named[k]
		}
		set := c.Named.Find(glob)
		now := set.Read(old.Stamp)
		isCompared := set.Entries <= runpath.MaxListed && !c.paths.IsIgnored(shellscript.Unescape(glob))
		if isCompared && now.Content != old.Stamp.Content && !c.acceptsChange(s, m, old, &set) {
			return fmt.Sprintf("%q changed", filepath.Clean(shellscript.Unescape(glob)))
		}
		old.Stamp, old.Count = now, set.Count
	}
	return ""
}

// acceptsChange reports whether a success still counts although files that its command names have changed.
func (c *Fallback) acceptsChange(s *journal.TaskRecord, m *journal.Member, old *journal.NamedFile, now *NamedSet) bool {
	// Tasks of one list may share a file, such as a log. If the item was unlisted meanwhile, another task has replaced its result.
	mayBeShared := !s.Unlisted || (now.Several && c.history.Files)
	switch {
	case c.Accept:
		return !old.Written || m.Modified || now.Count >= old.Count
	case !old.Written: // they are inputs
		return false
	case m.Modified:
		return true
	case !mayBeShared:
		return false
	case now.Count < old.Count: // a file was removed
		return false
	}
	return c.mayBeWrittenByTasks(now)
}

// mayBeWrittenByTasks reports whether tasks may have made the last change to a set.
func (c *Fallback) mayBeWrittenByTasks(set *NamedSet) bool {
	if slices.ContainsFunc(c.history.Runs, func(p journal.Period) bool { return p.MayHaveWritten(set.Changed) }) {
		return true
	}
	wasReturnedLast := func(f stamp.File) bool { return f.Changed == set.Changed && c.writers.Has(c.paths.Resolve(f.Path)) }
	return journal.AnyHas(c.history.Runs, set.Changed) && slices.ContainsFunc(set.All, wasReturnedLast)
}

// CompareProducts compares the products of an item.
func (c *Fallback) CompareProducts(m *journal.Member) (reason string) {
	if m.Modified {
		return ""
	}
	for i, p := range c.Products[m.Name] {
		if !p.hasChanged() || c.paths.IsIgnored(p.Path) {
			continue
		}
		if runpath.IsGone(p.Path) {
			return fmt.Sprintf("%q is gone", p.Path)
		}
		if !c.Accept {
			return fmt.Sprintf("%q changed", p.Path)
		}
		c.Products[m.Name][i] = statProduct(p.Path)
	}
	return ""
}
