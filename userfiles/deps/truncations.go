package deps

import (
	"maps"
	"slices"
	"time"

	"github.com/zeebo/xxh3"
)

// Truncations finds the files that two tasks have truncated, so that one may have lost its data. The zero value is empty.
type Truncations struct {
	last        map[uint64]truncation // by the hash of a path
	overwritten map[string]bool
}

// truncation describes the task that has truncated a path, and has ended last. Its times are milliseconds since 1970.
type truncation struct {
	start, end int64
	temporary  bool
}

// Add adds a task that ran at a time. A temporary file counts only if the tasks have overlapped.
func (t *Truncations) Add(trace *Trace, started time.Time, duration time.Duration) {
	if t.last == nil {
		t.last, t.overwritten = map[uint64]truncation{}, map[string]bool{}
	}
	for _, a := range trace.Accesses {
		if a.Use&Truncated == 0 || !a.IsWritten() {
			continue
		}
		key, now := xxh3.HashString(a.Path), truncation{started.UnixMilli(), started.Add(duration).UnixMilli(), a.IsTemporary()}
		other, found := t.last[key]
		overlaps := now.start < other.end && other.start < now.end
		if found && (overlaps || !now.temporary || !other.temporary) {
			t.overwritten[a.Path] = true
		}
		if !found || now.end > other.end {
			t.last[key] = now
		}
	}
}

// Forget forgets the files that were found so far, but not who has truncated them.
func (t *Truncations) Forget() { clear(t.overwritten) }

// Overwritten returns the files, sorted.
func (t *Truncations) Overwritten() []string { return slices.Sorted(maps.Keys(t.overwritten)) }
