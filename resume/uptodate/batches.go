package uptodate

import (
	"cmp"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
)

// A batch is a unit: nobody knows which part of what its task wrote belongs to which item. So it runs again as a whole and with the same
// members, whether it had succeeded or not. Only the order of stdout divides it, where new items are between them.

const (
	// batchSizeKey is the entry with the hash of Plan.BatchSize.
	batchSizeKey = "\x00batch size"
	// headlessFormat is the warning about batches whose first item is gone.
	headlessFormat = "the first item of %s is gone, and the others run again\nif tasks name a file after that item, remove the old one"
)

// Batch is the task of some items.
type Batch struct {
	Number int     // among all batches, also those that do not run; from 0, in the order of their first items
	Items  []int32 // in the order of the list
}

// batcher forms the batches of a run from those of the earlier one. An item's label names its earlier batch: it is positive if that was
// unfinished, negative if it has succeeded, and 0 if there was none.
type batcher struct {
	plan    *Plan
	list    *itemList
	history *journal.History
	resized bool // the earlier run had another size of batches

	labels    []int32          // by item
	lastLabel int32            // of the last success
	lost      map[uint64]int32 // labels by the hash of a name that the list no longer has
	headless  []string         // those names that were the first of a batch which runs again
}

// addSuccess labels the members of a success. items has their positions in the list, or -1.
func (b *batcher) addSuccess(s *journal.TaskRecord, items []int, repeats bool, c *comparer) {
	b.lastLabel--
	for i, item := range items {
		if item >= 0 {
			b.labels[item] = b.lastLabel
		} else {
			b.lost[xxh3.HashString(s.Members[i].Name)] = b.lastLabel
		}
	}
	lostFirst := repeats && items[0] < 0
	if lostFirst && len(s.Outputs) == 0 && c.mayHaveWrittenOutsideOut(s, slices.Max(items)) {
		b.headless = append(b.headless, s.Members[0].Name)
	}
}

// visitEarlierList calls visit with each name of the earlier list, its item now or -1, and its label if its batch was planned to run.
func (b *batcher) visitEarlierList(visit func(name string, item int, label int32)) {
	occurrences := make([]int32, b.plan.Items) // by the first item of each name
	labels := b.history.Batches
	b.history.Visit(func(name string) {
		item := b.list.find(name, 0)
		if first := item; first >= 0 {
			if occurrences[first] > 0 {
				item = b.list.find(name, int64(occurrences[first]))
			}
			occurrences[first]++
		}
		var label int32
		if len(labels) > 0 && !b.resized {
			label, labels = int32(labels[0]), labels[1:]
		}
		visit(name, item, label)
	}, nil)
}

// labelUnfinished labels the items without a success. A new row in the place of one that is gone is taken for its correction.
func (b *batcher) labelUnfinished(succeeded []bool) {
	labelled, shrunk := slices.Clone(succeeded), false
	b.visitEarlierList(func(_ string, item int, label int32) {
		switch {
		case item < 0:
			shrunk = true
		case !labelled[item]:
			labelled[item], b.labels[item] = true, label
		}
	})
	if !b.plan.hasRows() || !shrunk {
		return
	}
	next := 0
	b.visitEarlierList(func(name string, item int, label int32) {
		switch {
		case item >= 0:
			next = item + 1
		case next < len(labelled) && !labelled[next]:
			hash := xxh3.HashString(name)
			labelled[next], b.labels[next] = true, cmp.Or(b.lost[hash], label)
			delete(b.lost, hash)
			next++
		}
	})
}

// form divides all items among batches, in the order of their first items.
func (b *batcher) form(states []State) (batches [][]int32) {
	type key struct {
		label int32
		state State
		start int // of adjacent pending items, if their stdout needs a position among that of others
	}
	groups := map[key][]int32{}
	quiet := b.lastLabel < 0 && b.history.StdoutBytes == 0 // tasks have succeeded without stdout
	var current key
	for item, label := range b.labels {
		if current.label != label || current.state != states[item] {
			current = key{label: label, state: states[item]}
			if current.state == Pending && !quiet {
				current.start = item
			}
		}
		groups[current] = append(groups[current], int32(item))
	}
	for k, items := range groups {
		if k.state == Done {
			batches = append(batches, items)
		} else {
			batches = append(batches, b.plan.Cut(items, k.label != 0)...)
		}
	}
	slices.SortFunc(batches, func(a, b []int32) int { return int(a[0] - b[0]) })
	return batches
}

// numberUnfinished returns the entry that keeps the pending batches together in the next run.
func numberUnfinished(batches [][]int32, states []State) *journal.UnfinishedBatches {
	numbers := make([]int64, len(states))
	for i, items := range batches {
		for _, item := range items {
			if states[item] == Pending {
				numbers[item] = int64(i + 1)
			}
		}
	}
	listed := journal.UnfinishedBatches(numbers[:0])
	for item, number := range numbers {
		if states[item] != Skipped { // the journal does not have the names of those
			listed = append(listed, number)
		}
	}
	return &listed
}

// appendWarning warns about the batches that have lost their first item, unless a new row has taken its place.
func (b *batcher) appendWarning(warnings []string) []string {
	var headless examples
	for _, name := range b.headless {
		if b.lost[xxh3.HashString(name)] != 0 {
			headless.add(name)
		}
	}
	return headless.appendTo(warnings, headlessFormat, "task")
}
