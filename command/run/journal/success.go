package journal

import "github.com/sheaf-run/agent/internal/deps"

// trace returns the decoded trace of a success, or nil. One that is invalid has a difference.
func (s *success) trace() *deps.Trace {
	if len(s.Trace) == 0 {
		return nil
	}
	t, err := deps.Decode(s.Trace)
	if err != nil {
		return &deps.Trace{Shared: []deps.SetID{0}}
	}
	return t
}

// needsFallback reports whether a success is compared as a result without a trace. t is its trace.
func (s *success) needsFallback(t *deps.Trace) bool { return t == nil || t.Gap != "" || s.Continued }

func (s *success) hasResults() bool { return s.Stdout.Size != 0 || len(s.Outputs) > 0 }

func (s *success) anyMember(f func(*member) bool) bool {
	for i := range s.Members {
		if f(&s.Members[i]) {
			return true
		}
	}
	return false
}

func (s *success) modifiedItems() bool {
	return s.anyMember(func(m *member) bool { return m.Modified })
}

// consumedItems reports whether a task has moved, deleted or emptied an item. What it has made from that may be the only copy.
func (s *success) consumedItems() bool { return s.anyMember((*member).isConsumed) }

// editedInPlace reports whether a task's only result is its changed item. In a directory, tasks more likely add their outputs.
func (s *success) editedInPlace() bool {
	return len(s.Outputs) == 0 && s.anyMember(func(m *member) bool { return m.isEdited() && !isDir(m.Name) })
}

func (m *member) isDeleted() bool { return m.Modified && m.Stamp.Visible == 0 }

func (m *member) isConsumed() bool { return m.isDeleted() || m.Emptied }

func (m *member) isEdited() bool { return m.Modified && !m.isConsumed() }

// looksUnchanged reports whether the file of an item has the size and the modification time that its task has left.
func (m *member) looksUnchanged() bool { return statFile(m.Name).stamp.Visible == m.Stamp.Visible }
