package journal

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
)

// findings is what a revision has to report.
type findings struct {
	firstReason    string // why an item runs again
	firstKept      string // why one would run again, if the mode were not OnlyFailed
	reusesUntraced bool

	held, twice    examples // items that their tasks have changed, and that do not and do run again
	cannotRunAgain examples
	staleStdout    examples
}

// noteReason notes why an item runs again. The first reason stays.
func (r *revision) noteReason(item int, reason string) {
	r.firstReason = cmp.Or(r.firstReason, reason)
	if r.opts.DryRun && item >= 0 {
		setEntry(&r.reasons, int32(item), cmp.Or(r.reasons[int32(item)], reason))
	}
}

func (r *revision) noteKept(reason string) { r.firstKept = cmp.Or(r.firstKept, reason) }

// Reason returns why the task of some pending units runs. It is valid only with DryRun.
func (j *Journal) Reason(units []int32) string {
	for _, unit := range units {
		for i, end := j.plan.Range(int(unit)); i < end; i++ {
			if reason := j.reasons[int32(i)]; reason != "" {
				return reason
			}
		}
	}
	return "it is new, or has not finished"
}

// report prints how many items are done, and what the user should know about the others.
func (r *revision) report() {
	if r.opts.Mode == All {
		return
	}
	if !r.opts.Quiet {
		r.opts.Notify(r.countLine())
	}
	for _, note := range r.notes {
		r.opts.Notify(note)
	}
	var missing examples
	for _, path := range r.verdict.MissingShared {
		missing.add(path)
	}
	w := missing.appendTo(r.warnings, "cannot find %s that finished tasks have added to\n"+
		"to get their part back, run without -resume; if it does not matter, add -ignore PATH", "file")
	w = r.cannotRunAgain.appendTo(w, "cannot repeat %s that tasks deleted or emptied", "item")
	w = r.held.appendTo(w, "not repeating %s that their tasks have already changed\n"+
		"to repeat them anyway, touch them or run without -resume", "item")
	w = r.twice.appendTo(w, "repeating %s that their tasks have already changed", "item")
	w = r.staleStdout.appendTo(w, "stdout has old results of items that have since changed or left their batch; "+
		"it comes from %s that cannot run again, because tasks changed or deleted the other items", "task")
	for _, paths := range []*examples{&r.words.skipped, &r.named.tooLarge} {
		if r.reusesUntraced {
			w = paths.appendTo(w, "not comparing %s with more than 2,000 files\nif tasks read them, add -with PATH", "path")
		}
	}
	r.warn(w)
	r.warnFiles(r.suspects(), "repeating %s that changed during the earlier run; tasks that did not finish may have modified them", "item",
		"modified")
}

func (r *revision) countLine() string {
	var counts [Skipped + 1]int
	for _, state := range r.states {
		counts[state]++
	}
	line := fmt.Sprintf("%s of %s done, %s to run", output.Comma(counts[Done]), output.Count(counts[Done]+counts[Pending], "item"),
		output.Comma(counts[Pending]))
	switch {
	case r.earlier.file == nil:
		return line + ": no earlier run of this command in this directory is known"
	case r.firstKept != "":
		return line + "; " + r.firstKept + ", but finished items run again only with -resume"
	case r.firstReason != "":
		return line + ": " + r.firstReason
	}
	return line
}

// suspects returns the items without a success that were modified during the earlier run. Nobody knows whether their tasks were complete.
func (r *revision) suspects() (found []string) {
	if r.plan.PieceBytes > 0 || r.earlier.file == nil || r.earlier.lastRun().OnCopies && r.earlier.ended {
		return nil
	}
	r.earlier.visit(func(name string) {
		if i := r.find(name, 0); i >= 0 && !r.seen[i] {
			for _, path := range r.plan.Paths(i) {
				if r.earlier.lastRun().has(statFiles([]string{path}, false).changed) {
					found = append(found, path)
				}
			}
		}
	}, nil)
	slices.Sort(found)
	return slices.Compact(found)
}

// warnFiles warns about files, unless there are none. If it cannot name them all, it saves their paths under listName.
func (j *Journal) warnFiles(paths []string, format, noun, listName string) {
	var shown examples
	var list []byte
	for _, path := range paths {
		shown.add(path)
		list = append(append(list, path...), 0)
	}
	if file := filepath.Join(j.dir, listName); shown.more && !j.opts.DryRun && os.WriteFile(file, list, 0o600) == nil {
		format += "\nto list them: xargs -0 -n 1 echo <" + strings.ReplaceAll(output.ShellQuote(file), "%", "%%")
	}
	j.warn(shown.appendTo(nil, format, noun))
}
