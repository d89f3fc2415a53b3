package journal

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// What a task has made from an item that it moved or deleted may be the only copy.

const (
	removalHint  = "to remove them: xargs -0 rm -f"
	onlyCopyHint = "their items are gone, so they may be the only copies; " + removalHint
)

func (s *success) consumedItems() bool {
	return slices.ContainsFunc(s.Members, func(m member) bool { return m.isDeleted() })
}

// Spent reports whether Amend has restored a path whose task has deleted all its items.
func (j *Journal) Spent(path string) bool { return j.spent[path] }

// checkConsumedNumbers returns an error if a task may get the number of a finished one that has consumed its items.
func (r *revision) checkConsumedNumbers() error {
	if r.opts.Mode != Resume || !r.plan.Numbered || !r.plan.Files {
		return nil
	}
	var taken examples
	finished := 0
	r.earlier.visit(nil, func(s *success) {
		if s.Void || !s.consumedItems() {
			return
		}
		first := r.find(s.Members[0].Name, s.Members[0].Repeat)
		moved := first < 0 || r.signature(r.unit(first)) != s.Signature
		for _, m := range s.Members {
			listed := r.find(m.Name, m.Repeat) >= 0
			if listed && (!m.isDeleted() || r.restored[m.Name]) {
				finished++
			}
			if listed && m.isDeleted() && (moved || !r.restored[m.Name]) {
				taken.add(m.Name)
			}
		}
	})
	if taken.count == 0 || finished >= r.plan.Items {
		return nil
	}
	return sheaf.Invalid.New(taken.appendTo(nil, "-resume: tasks would get the numbers of %s that tasks consumed", "item")[0]).
		WithHint("their results may be the only copies: name results after their items, as with {/}, or write to another directory")
}
