package uptodate

import (
	"cmp"
	"slices"
	"sort"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/sheaf"
)

// itemList finds the items of earlier runs in the present list.
type itemList struct {
	plan    *Plan
	mode    Mode
	earlier *Earlier
	index   []indexEntry // by hash, combination and item
}

type indexEntry struct {
	hash uint64
	item int32
}

func newItemList(r *run, e *Earlier) *itemList {
	index := make([]indexEntry, r.plan.Items)
	for i := range index {
		index[i] = indexEntry{xxh3.HashString(r.plan.Name(i)), int32(i)}
	}
	slices.SortFunc(index, func(a, b indexEntry) int {
		if a.hash != b.hash {
			return cmp.Compare(a.hash, b.hash)
		}
		return cmp.Or(cmp.Compare(r.plan.combination(a.item), r.plan.combination(b.item)), int(a.item-b.item))
	})
	return &itemList{plan: r.plan, mode: r.opts.Mode, earlier: e, index: index}
}

// repeats returns the Member.Repeat of each item, unless that is 0.
func (l *itemList) repeats() map[int32]int64 {
	repeats := map[int32]int64{}
	for i, e := range l.index {
		c := l.plan.combination(e.item)
		if i > 0 && l.index[i-1].hash == e.hash && l.plan.combination(l.index[i-1].item) == c {
			repeats[e.item] = repeats[l.index[i-1].item] + 1
		} else if c != 0 {
			repeats[e.item] = int64(c)
		}
	}
	return repeats
}

// find returns the position of an item in the list, or -1. A repeat without a combination counts all items of that name.
func (l *itemList) find(name string, repeat int64) int {
	hash, c := xxh3.HashString(name), journal.CombinationOf(repeat)
	i := int(repeat-int64(c)) + sort.Search(len(l.index), func(i int) bool {
		return l.index[i].hash > hash || l.index[i].hash == hash && l.plan.combination(l.index[i].item) >= c
	})
	if repeat < 0 || i >= len(l.index) {
		return -1
	}
	item := l.index[i].item
	if l.plan.Name(int(item)) != name || c != 0 && l.plan.combination(item) != c {
		return -1
	}
	return int(item)
}

// has reports whether the list has the name and the combination of a member.
func (l *itemList) has(m *journal.Member) bool {
	return l.find(m.Name, 0) >= 0 && !l.plan.lacksCombination(m)
}

// check returns an error if the earlier run cannot be continued with this list. It marks the items that OnlyFailed skips.
func (l *itemList) check(states []State, found *findings) error {
	switch l.mode {
	case OnlyFailed:
		if err := l.skipUnknown(states, found); err != nil {
			return err
		}
		return l.checkNumbers()
	case Resume:
		return l.checkConsumedNumbers()
	}
	return nil
}

// matchEarlier returns which items the earlier run had. lost counts its items without a success that the list no longer has, by the hash
// of their name.
func (l *itemList) matchEarlier() (known []bool, lost map[uint64]int) {
	known, lost = make([]bool, l.plan.Items), map[uint64]int{}
	l.earlier.history.Visit(func(name string) {
		item := l.find(name, 0)
		if item < 0 {
			lost[xxh3.HashString(name)]++
		}
		for repeat := int64(1); item >= 0 && !known[item]; repeat++ {
			known[item] = true
			item = l.find(name, repeat)
		}
	}, func(s *journal.TaskRecord) {
		if s.Void {
			return
		}
		for _, m := range s.Members {
			hash := xxh3.HashString(m.Name)
			lost[hash]--
			if lost[hash] <= 0 {
				delete(lost, hash)
			}
		}
	})
	return known, lost
}

// skipUnknown skips the units that the earlier run did not have. New pieces run, because they are parts of the same input. So do new rows
// if one that failed is gone, because they may be its correction. It returns an error if the run would succeed only because it lacks the
// items that failed.
func (l *itemList) skipUnknown(states []State, found *findings) error {
	known, lost := l.matchEarlier()
	hasNew := slices.Contains(known, false)
	switch {
	case l.plan.hasPieces() && l.plan.Items == 0:
		return sheaf.Invalid.New("-only-failed: the input is empty").WithHint("name the same files, or pipe the same data, as before")
	case l.plan.hasPieces() && hasNew:
		found.notes = append(found.notes, "the input or the size of its pieces has changed, so all new pieces run")
		return nil
	case len(lost) > 0 && hasNew && l.plan.hasRows():
		found.notes = append(found.notes, "items that did not succeed have changed or are gone, so all new items run")
		return nil
	case len(lost) > 0:
		var missing examples
		l.earlier.history.Visit(func(name string) {
			if lost[xxh3.HashString(name)] > 0 {
				missing.add(name)
			}
		}, nil)
		return missing.invalid("-only-failed: the list lacks %s that the earlier run did not finish", "item").
			WithHint("use the same items as before, or -resume to continue without them")
	case hasNew && !slices.Contains(known, true):
		return noEarlierRun()
	}
	var added examples
	for unit := range l.plan.Units {
		first, end := l.plan.Range(unit)
		if slices.Contains(known[first:end], true) {
			continue
		}
		for item := first; item < end; item++ {
			states[item] = Skipped
			added.add(l.plan.Name(item))
		}
	}
	found.notes = added.appendTo(found.notes, unknownFormat, "item")
	return nil
}

// checkNumbers returns an error if a finished row has another number now, which its command line uses.
func (l *itemList) checkNumbers() error {
	p := l.plan
	if !p.hasRows() || p.Groups || p.Batches || p.hasPieces() {
		return nil
	}
	var moved examples
	l.earlier.history.Visit(nil, func(s *journal.TaskRecord) {
		if s.Void || len(s.Members) != 1 {
			return
		}
		m := s.Members[0]
		item := l.find(m.Name, m.Repeat)
		if item >= 0 && p.Key(p.unit(item)) != "" && p.hasOtherLine(item, s) {
			moved.add(m.Name)
		}
	})
	if moved.count == 0 {
		return nil
	}
	return moved.invalid("-only-failed: {out} or {#} has changed for %s", "finished item").
		WithHint("use -resume, which also runs the items that have moved in the list")
}

// checkConsumedNumbers returns an error if a task may get the number of a finished one that has consumed its items.
func (l *itemList) checkConsumedNumbers() error {
	if !l.plan.Numbered || !l.plan.Files {
		return nil
	}
	var taken examples
	finished := 0
	l.earlier.history.Visit(nil, func(s *journal.TaskRecord) {
		if s.Void || !s.ConsumedItems() {
			return
		}
		first := l.find(s.Members[0].Name, s.Members[0].Repeat)
		moved := first < 0 || l.plan.hasOtherLine(first, s)
		for _, m := range s.Members {
			if l.find(m.Name, m.Repeat) < 0 {
				continue
			}
			replaced := m.IsConsumed() && !l.earlier.staysConsumed(&m)
			if !replaced {
				finished++
			}
			if replaced || (moved && m.IsConsumed()) {
				taken.add(m.Name)
			}
		}
	})
	if taken.count == 0 || finished >= l.plan.Items {
		return nil
	}
	return taken.invalid("-resume: tasks would get the numbers of %s that tasks consumed", "item").
		WithHint("their results may be the only copies: name results after their items, as with {/}, or write to another directory")
}
