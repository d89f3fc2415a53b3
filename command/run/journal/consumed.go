package journal

import (
	"os"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// What a task has made from an item that it moved, deleted or emptied may be the only copy.

func (s *success) consumedItems() bool {
	return slices.ContainsFunc(s.Members, func(m member) bool { return m.isConsumed() })
}

func (m *member) isConsumed() bool { return m.isDeleted() || m.Emptied }

func isEmpty(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Size() == 0
}

// staysConsumed reports whether the task of an item has consumed it, and nothing has taken its place.
func (j *Journal) staysConsumed(m *member) bool {
	return m.isDeleted() && j.restored[m.Name] || m.Emptied && statFiles([]string{m.Name}, false).stamp.Visible == m.Stamp.Visible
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
			listed, replaced := r.find(m.Name, m.Repeat) >= 0, m.isConsumed() && !r.staysConsumed(&m)
			if listed && !replaced {
				finished++
			}
			if listed && (replaced || moved && m.isConsumed()) {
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
