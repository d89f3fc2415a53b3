package journal

import (
	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/userfiles/deps"
)

// heldIndex finds the held successes that have a member in common with a later success.
type heldIndex struct {
	next, count    int                    // the number of the next success, and how many are held
	members        map[uint64]heldSuccess // by hashes
	replaced       map[int]bool
	replacedStdout int64
}

type heldSuccess struct {
	number int
	stdout int64
}

// add must get all successes, in order.
func (x *heldIndex) add(s *TaskRecord) {
	number := x.next
	x.next++
	if s.Held {
		x.count++
	}
	if x.count == 0 || s.Void || s.Failed {
		return
	}
	for _, m := range s.Members {
		key := deps.Mix(xxh3.HashString(m.Name), uint64(m.Repeat))
		if s.Held {
			x.members[key] = heldSuccess{number, s.Stdout.Size}
		} else if old, found := x.members[key]; found && !x.replaced[old.number] {
			x.replaced[old.number] = true
			x.replacedStdout += old.stdout
		}
	}
}
