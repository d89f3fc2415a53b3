package uptodate

import (
	"slices"
	"strings"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Journals of 0.5.0 and before do not say what tasks have done to originals. Where their traces cannot show it, these methods assume
// the worst.

// migrateOnlyCopies marks the outputs of a success in such a journal, if they may be only copies.
func (r *run) migrateOnlyCopies(h *journal.History, s *journal.TaskRecord) {
	if h.KnowsOriginals || len(s.Outputs) == 0 || !r.mayHaveConsumed(h, s) {
		return
	}
	s.OnlyCopies = true
	var names []string
	for i, version := range outputVersions(r.out, s) {
		if !s.Void || r.out.version(s.Outputs[i]) == version { // otherwise a later task has written it
			names = append(names, s.Outputs[i])
		}
	}
	if !r.opts.DryRun {
		r.opts.OnlyCopies.Add(names...)
	}
}

func (r *run) mayHaveConsumed(h *journal.History, s *journal.TaskRecord) bool {
	t := s.DecodeTrace()
	isConsumed := func(a deps.Access) bool {
		isRewritten := !h.Files && a.IsEdited() && a.Use&(deps.Truncated|deps.Replaced) != 0
		return (a.IsConsumed() || isRewritten) && !runpath.IsJournal(a.Path) && !r.paths.Scope.IsHidden(a.Path)
	}
	if s.ModifiedItems() || t != nil && slices.ContainsFunc(t.Accesses, isConsumed) { // the files of an item are cut from its trace
		return true
	}
	isTraced := t != nil && t.Gap == "" && !s.Void
	if !h.Files {
		return !isTraced && !r.plan.Objects && !r.plan.Sweep && h.PieceBytes == 0
	}
	hasDirs := r.plan.Items > 0 && runpath.IsDir(r.plan.Name(0)) // that stands for the items that are gone
	if len(s.Members) == 0 {
		return hasDirs
	}
	return s.AnyMember(func(m *journal.Member) bool {
		return !isTraced && (hasDirs || strings.HasSuffix(m.Name, "/") || runpath.IsDir(m.Name))
	})
}

// migrateEdits notes the files that a task in such a journal may have edited, so that they are saved before it runs again.
func (r *revision) migrateEdits(c *candidate) {
	if r.earlier.history.KnowsOriginals {
		return
	}
	o := r.compare.originals
	changed := slices.DeleteFunc(o.findChanged(c.decoded), func(a deps.Access) bool { return !isAsLeft(a) })
	for i, item := range c.items {
		if item < 0 {
			continue
		}
		o.noteEdits(item, c.decoded, changed)
		if m := &c.Members[i]; m.IsEdited() {
			o.noteChangedDuring(item, r.earlier.history.Runs)
			if files := stamp.StatFile(m.Name); len(files.Files) > 0 && files.Read(m.Stamp, true).Content == m.Stamp.Content {
				o.noteEditedFile(item) // it may have been touched or copied since
			}
		}
	}
}

// noteChangedDuring notes the files of an item that were last written during one of some runs. Some of them may be outputs.
func (o *originals) noteChangedDuring(item int, runs []journal.Period) {
	for _, root := range o.editRoots(item) {
		for _, f := range stamp.Stat([]string{root}, true).Files {
			if journal.AnyHas(runs, f.Changed) && !strings.Contains(strings.TrimPrefix(f.Path, root), "/.") {
				o.edits.add(f.Path, true, root)
			}
		}
	}
}
