package journal

import (
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// DecodeTrace returns the decoded trace of a success, or nil. One that is invalid has a difference.
func (s *TaskRecord) DecodeTrace() *deps.Trace {
	if len(s.Trace) == 0 {
		return nil
	}
	t, err := deps.Decode(s.Trace)
	if err != nil {
		return &deps.Trace{Shared: []deps.SetID{0}}
	}
	return t
}

// NeedsFallback reports whether a success is compared as a result without a trace. t is its trace.
func (s *TaskRecord) NeedsFallback(t *deps.Trace) bool { return t == nil || t.Gap != "" || s.Continued }

// KeepsFormerParts reports whether a success counts again if the command is changed back.
func (s *TaskRecord) KeepsFormerParts() bool { return s.Held || s.FormerParts != 0 }

// HasResults reports whether a task has printed something or has written to {out}.
func (s *TaskRecord) HasResults() bool { return s.Stdout.Size != 0 || len(s.Outputs) > 0 }

// AnyMember reports whether f is true for a member.
func (s *TaskRecord) AnyMember(f func(*Member) bool) bool {
	for i := range s.Members {
		if f(&s.Members[i]) {
			return true
		}
	}
	return false
}

// ModifiedItems reports whether a task has changed or deleted an item.
func (s *TaskRecord) ModifiedItems() bool {
	return s.AnyMember(func(m *Member) bool { return m.Modified || m.Pinned })
}

// ConsumedItems reports whether a task has moved, deleted or emptied an item. What it has made from that may be the only copy.
func (s *TaskRecord) ConsumedItems() bool { return s.AnyMember((*Member).IsConsumed) }

// HasOnlyCopies reports whether the outputs of a task may be all that is left of its items, or of other originals.
func (s *TaskRecord) HasOnlyCopies() bool { return s.OnlyCopies || s.ConsumedItems() }

// Pins reports whether a member runs again only if it changes, because its task would work on what it has left. That is so if its trace
// shows it, or if the task's only result is a changed file. In a directory, tasks more likely add their outputs.
func (s *TaskRecord) Pins(m *Member) bool {
	return m.Pinned || len(s.Outputs) == 0 && m.IsEdited() && !runpath.IsDir(m.Name)
}

// IsPinned reports whether a task pins any of its members.
func (s *TaskRecord) IsPinned() bool { return s.AnyMember(s.Pins) }

// Digest returns the digest of the output with an index, or 0.
func (s *TaskRecord) Digest(i int) uint64 {
	if len(s.Digests) != len(s.Outputs) {
		return 0
	}
	return s.Digests[i]
}

// Combination identifies the values of a sweep by which an item was multiplied, or is 0. It is the upper bits of Member.Repeat.
type Combination int64

// repeatBits hold any number of items.
const repeatBits = 24

// NewCombination returns that of some values. Two that collide count as equal items, which their signatures tell apart.
func NewCombination(values []string) Combination {
	return Combination(max(1, xxh3.HashString(strings.Join(values, "\x00"))>>(repeatBits+1)) << repeatBits)
}

// CombinationOf returns the one in a value of Member.Repeat.
func CombinationOf(repeat int64) Combination { return Combination(repeat >> repeatBits << repeatBits) }

// IsDeleted reports whether the task has moved or deleted its item.
func (m *Member) IsDeleted() bool { return m.Modified && m.Stamp.Visible == 0 }

// IsConsumed reports whether the task has moved, deleted or emptied its item.
func (m *Member) IsConsumed() bool { return m.IsDeleted() || m.Emptied }

// IsEdited reports whether the task has changed its item, and has not consumed it.
func (m *Member) IsEdited() bool { return m.Modified && !m.IsConsumed() }

// LooksUnchanged reports whether the file of an item has the size and the modification time that its task has left.
func (m *Member) LooksUnchanged() bool {
	return stamp.StatFile(m.Name).Stamp.Visible == m.Stamp.Visible
}
