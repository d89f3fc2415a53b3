package uptodate

import (
	"os"
	"path/filepath"
	"sync"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/untraced"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// findDoubt returns an error if finished items may be out of date, and only the user can tell. Repeating them unasked would repeat their
// effects. It precedes any change of the journal, so the next command asks again.
func (c *comparer) findDoubt(verdict deps.Verdict, editedShared []string) error {
	if opts := c.run.opts; opts.Mode != Resume || opts.Accept || opts.Rerun {
		return nil
	}
	if len(verdict.MissingParts) > 0 {
		return sheaf.Invalid.Errorf("%q is gone, and finished tasks have added to it", verdict.MissingParts[0]).
			WithHintf("to get their part back, %s; to continue without it, %s; if the file never matters, add -ignore %s",
				phrase.RemedyRerun, phrase.RemedyAccept, phrase.ShellQuote(verdict.MissingParts[0]))
	}
	if path := c.findReadByFinished(editedShared, verdict); path != "" {
		return sheaf.Invalid.Errorf("%q has changed since the last run, and finished tasks have both read and written it", path).
			WithHintf("if the change affects their results, %s; if not, %s; if the file never matters, add -ignore %s",
				phrase.RemedyRerun, phrase.RemedyAccept, phrase.ShellQuote(runpath.EscapeGlob(path)))
	}
	if path := c.findUncompared(); path != "" {
		return sheaf.Invalid.Errorf("%q has changed, and the finished items ran without a trace of what they read", path).
			WithHintf("if the change affects their results, %s; if not, %s", phrase.RemedyRerun, phrase.RemedyAccept)
	}
	if path := c.findChained(verdict); path != "" {
		return sheaf.Invalid.Errorf("a command that has to run may write %q, and later ones ran without a trace of what they read", path).
			WithHintf("if that affects their results, %s; if not, %s", phrase.RemedyRerun, phrase.RemedyAccept)
	}
	return nil
}

// findUncompared returns a file that has changed since a success that would count, and whose task could have been traced. One that the
// user has accepted raises no second question.
func (c *comparer) findUncompared() (path string) {
	if !c.run.plan.Traced || !c.earlier.history.HasPlain {
		return ""
	}
	c.earlier.visitTasks(nil, func(_ int, s *journal.TaskRecord) {
		if path != "" || s.Void || s.Failed || len(s.Trace) > 0 || s.Accepted != 0 || s.ConsumedItems() || s.IsPinned() {
			return
		}
		changed := ""
		if other := c.fallback.LastOtherChange(); other.IsAfter(s.Run) {
			changed = other.Path
		}
		for _, m := range s.Members { // the user may have saved it while its task ran
			if m.IsEdited() && s.HasResults() && !runpath.IsDir(m.Name) {
				changed = c.run.plan.label(m.Name)
			}
		}
		if changed != "" && s.AnyMember(c.list.has) && !c.wouldRepeat(s) {
			path = changed
		}
	})
	return path
}

// newItemFiles returns a function that reports whether a file lists the items, or is compared with one of them. Its change repeats just
// those items, as that of an item does, and raises no doubt about the others.
func newItemFiles(r *run, products map[string][]untraced.Product) func(path string) bool {
	files := sync.OnceValue(func() map[string]bool {
		set, finder := map[string]bool{r.paths.Clean(r.plan.Table): true}, untraced.NewNamedFinder(r.paths)
		for item := range r.plan.Items {
			for _, path := range r.plan.Paths(item) {
				set[r.paths.Clean(path)] = true
			}
			for _, glob := range r.plan.namedGlobs(item) {
				for _, f := range finder.Find(glob).All {
					set[r.paths.Clean(f.Path)] = true
				}
			}
			for _, p := range products[r.plan.Name(item)] {
				set[r.paths.Clean(p.Path)] = true
			}
		}
		return set
	})
	stdin, _ := os.Stdin.Stat() // SameFile accepts nil
	return func(path string) bool {
		for p := path; p != filepath.Dir(p); p = filepath.Dir(p) {
			if files()[p] {
				return true
			}
		}
		info, _ := os.Stat(path) // likewise
		return os.SameFile(info, stdin)
	}
}
