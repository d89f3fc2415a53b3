package uptodate

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// findings is what the start of a run has to report.
type findings struct {
	run      *run
	notes    []string // follow the line that counts the items
	warnings []string

	firstReason    string           // why an item runs again
	firstKept      string           // why one would run again, if the mode were not OnlyFailed
	reasons        map[int32]string // see Progress
	hadSuccess     []bool           // by item
	reusesUntraced bool
	untracedSince  int64 // the start of the oldest result without a trace that counts, or 0

	held           pinnedItems // that their tasks have changed, and that do not run again
	twice          examples    // those that do
	cannotRunAgain examples
	staleStdout    examples
}

// noteReason notes why an item runs again. The first reason stays.
func (f *findings) noteReason(item int, reason string) {
	f.firstReason = cmp.Or(f.firstReason, reason)
	if !f.run.opts.DryRun || item < 0 {
		return
	}
	if f.reasons == nil {
		f.reasons = map[int32]string{}
	}
	f.reasons[int32(item)] = cmp.Or(f.reasons[int32(item)], reason)
}

func (f *findings) noteUntraced(since int64) {
	f.untracedSince = min(cmp.Or(f.untracedSince, since), since)
}

func (f *findings) noteKept(reason string) { f.firstKept = cmp.Or(f.firstKept, reason) }

// noteRepeated notes an item that runs again, if it is still as its task has edited it.
func (f *findings) noteRepeated(m *journal.Member) {
	if m.IsEdited() && m.LooksUnchanged() {
		f.twice.add(m.Name)
	}
}

// pinnedItems has a file of each item, and the remedy that repeats them.
type pinnedItems struct {
	examples
	redoList
}

// notePinned notes an item that would run again if its task had not changed it.
func (f *findings) notePinned(to *pinnedItems, m *journal.Member, item int) {
	files := f.run.plan.statItem(item).Files
	if len(m.Dirs) > 0 {
		files = statPinnedDir(m.Dirs[0].Path).Files
	}
	if len(files) > 0 {
		to.add(files[0].Path)
		to.addItem(f.run.plan, item)
	} else {
		f.cannotRunAgain.add(m.Name)
	}
}

// report prints how many items are done, and what the user should know about the others.
func (f *findings) report(states []State, c *comparer, verdict deps.Verdict) {
	opts := f.run.opts
	if opts.Mode == All {
		return
	}
	if !opts.Quiet {
		opts.Notify(f.countLine(states, c))
	}
	for _, note := range f.notes {
		opts.Notify(note)
	}
	var missing examples
	for _, path := range verdict.MissingShared {
		if !opts.Accept {
			missing.add(path)
		}
	}
	w := missing.appendTo(f.warnings, "cannot find %s that finished tasks have added to\n"+
		"to get their part back, "+phrase.RemedyRerun, "file")
	w = f.cannotRunAgain.appendTo(w, "cannot repeat %s that tasks deleted or emptied", "item")
	w = f.held.appendTo(w, "not repeating %s already changed by a task\nto repeat them anyway, "+f.held.redo(), "item")
	w = f.twice.appendTo(w, "repeating %s already changed by a task", "item")
	w = f.staleStdout.appendTo(w, "stdout has old results of items that have since changed or left their batch; "+
		"it comes from %s that cannot run again, because tasks changed or deleted the other items", "task")
	if f.reusesUntraced {
		const tooLarge = "not comparing %s with more than 2,000 files\nif tasks read them, add -with PATH"
		paths := f.run.words.skipped
		for _, path := range c.fallback.Named.TooLarge {
			paths.add(path)
		}
		w = paths.appendTo(w, tooLarge, "path")
	}
	opts.warnAll(w)
	f.warnSuspects(f.findSuspects(&c.earlier.history, c.list))
}

func (f *findings) countLine(states []State, c *comparer) string {
	var counts [Withheld + 1]int
	for _, state := range states {
		counts[state]++
	}
	noun := "item"
	if f.run.plan.Single {
		noun = "task"
	}
	line := fmt.Sprintf("%s of %s done, %s to run", phrase.Comma(counts[Done]), phrase.Count(len(states)-counts[Skipped], noun),
		phrase.Comma(counts[Pending]))
	switch {
	case !c.earlier.history.Exists():
		return line + ": no earlier run of this command in this directory is known"
	case f.firstKept != "":
		return line + "; " + f.firstKept + ", but finished items run again only with -resume"
	case f.firstReason != "":
		return line + ": " + f.firstReason
	case f.untracedSince != 0 && f.run.opts.Mode == Resume:
		if other := c.fallback.LastOtherChange(); other.IsAfter(f.untracedSince) {
			return fmt.Sprintf("%s; %q changed, but finished items have no trace: if they read it, "+phrase.RemedyRerun, line, other.Path)
		}
	}
	return line
}

// findSuspects returns the items without a success that were modified during the earlier run. Nobody knows whether their tasks were
// complete.
func (f *findings) findSuspects(h *journal.History, list *itemList) (paths []string) {
	if f.run.plan.hasPieces() || !h.Exists() {
		return nil
	}
	if h.LastRun().OnCopies && h.Ended { // only successes have changed the user's files
		return nil
	}
	h.Visit(func(name string) {
		item := list.find(name, 0)
		if item < 0 || f.hadSuccess[item] {
			return
		}
		for _, path := range f.run.plan.Paths(item) {
			if h.LastRun().Has(stamp.StatFile(path).Changed) {
				paths = append(paths, path)
			}
		}
	}, nil)
	slices.Sort(paths)
	return slices.Compact(paths)
}

// warnSuspects warns about those items. If it cannot name them all, it saves their paths in a file.
func (f *findings) warnSuspects(paths []string) {
	var shown examples
	for _, path := range paths {
		shown.add(path)
	}
	format := "repeating %s that changed during the earlier run; tasks that did not finish may have modified them"
	if shown.more && !f.run.opts.DryRun {
		file := filepath.Join(f.run.dir, "modified")
		if os.WriteFile(file, []byte(strings.Join(paths, "\x00")+"\x00"), 0o600) == nil {
			format += "\nto list them: xargs -0 -n 1 echo <" + strings.ReplaceAll(phrase.ShellQuote(file), "%", "%%")
		}
	}
	f.run.opts.warnAll(shown.appendTo(nil, format, "item"))
}
