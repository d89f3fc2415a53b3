package deps

import "github.com/zeebo/xxh3"

// Role says how a path counts for a task.
type Role uint8

// The roles.
const (
	NoRole Role = iota
	TemporaryRole
	InputRole
	SharedRole // it repeats nothing
	OutputRole // of this task, or of the one that it depends on
)

// Change sums up what tasks have done to a path. A higher value overrides a lower one.
type Change uint8

// The changes.
const (
	Unchanged Change = iota
	ChangedByOne
	ChangedByMany // or appended to
	Transient     // a task has created and removed it, or has removed what another has written
)

var emptyContent = xxh3.Hash(nil)

// change returns what one task has done.
func (a Access) change() Change {
	const appendsAndReads = Opened | Appended
	switch {
	case a.IsTemporary():
		return Transient
	case a.Use&Changed == 0:
		return Unchanged
	case a.Use&appendsAndReads == appendsAndReads && a.Before.Kind == Absent && a.Stamp.isEmpty(): // "a+" has only created it
		return Unchanged
	case a.Use&(Appended|Shared) != 0:
		return ChangedByMany
	}
	return ChangedByOne
}

func (s Stamp) isEmpty() bool { return s.Kind == File && s.Content == emptyContent }

// isIdleAppend reports whether a task has opened a file only to append to it, and has not.
func (a Access) isIdleAppend() bool {
	return a.Use&(Opened|Appended|Changed) == Appended && !a.IsTemporary()
}

// FindRole is the table of roles. all is what all tasks of the command have done to the path, failed ones included. The first match wins.
func FindRole(a Access, all Change, scope *Scope) Role {
	all = max(all, a.change())
	wasSpecial := a.Before.Kind == Special && a.Stamp.Kind == Absent
	switch {
	case !scope.Counts(a.Path, a.Use), scope.omits(a.Path, a.Stamp), wasSpecial:
		return NoRole
	case (all != Unchanged || a.Use&MayWrite != 0) && scope.isSharedMemory(a.Path): // there, only what tasks merely read is not ignored
		return NoRole
	case all == Transient:
		return TemporaryRole
	case a.isIdleAppend():
		return NoRole
	case all == Unchanged:
		return InputRole
	case all == ChangedByMany, scope.IsHidden(a.Path):
		return SharedRole
	}
	return OutputRole
}
