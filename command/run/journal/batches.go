package journal

import (
	"cmp"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/deps"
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

// unfinishedBatches has, for each name of the list, the number from 1 of the batch that the run has planned for it, or 0.
type unfinishedBatches []int64

// oldBatches collects the earlier batches. Their labels are positive if they were unfinished, and negative otherwise.
type oldBatches struct {
	labels   []int32          // by item; 0 if it is in none
	last     int32            // the label of the last success
	lost     map[uint64]int32 // by the hash of a name that the list no longer has
	headless []string         // those of them that were the first of a batch which runs again
}

// Batches returns the batches that have to run, and the number of all.
func (j *Journal) Batches() (pending []Batch, total int) {
	for number, items := range j.batches {
		if j.states[items[0]] == Pending {
			pending = append(pending, Batch{number, items})
		}
	}
	return pending, len(j.batches)
}

// BatchOf returns the items of the batch that begins with an item, or nil.
func (j *Journal) BatchOf(first int) []int32 {
	if i, found := slices.BinarySearchFunc(j.batches, first, func(b []int32, first int) int { return int(b[0]) - first }); found {
		return j.batches[i]
	}
	return nil
}

// noteBatch notes the members of a success. items and done are as in revise.
func (r *revision) noteBatch(s *success, items []int, done []bool) {
	b, repeats := &r.oldBatches, !slices.Contains(done, true)
	if !r.plan.Batches || repeats && s.Resized && (s.Outdated || s.hasResults()) {
		return
	}
	b.last--
	for i, item := range items {
		if item >= 0 {
			b.labels[item] = b.last
		} else {
			b.lost[xxh3.HashString(s.Members[i].Name)] = b.last
		}
	}
	if repeats && items[0] < 0 && len(s.Outputs) == 0 && r.mayHaveFiles(s, slices.Max(items)) {
		b.headless = append(b.headless, s.Members[0].Name)
	}
}

// mayHaveFiles reports whether a task may have written files outside {out}. item is any item of the list.
func (r *revision) mayHaveFiles(s *success, item int) bool {
	if t := s.trace(); t != nil {
		return slices.ContainsFunc(t.Accesses, func(a deps.Access) bool {
			return a.IsWritten() && deps.Stem(a.Path) == stemOf(s.Members[0].Name)
		})
	}
	return !r.earlier.ended || len(r.products) > 0 || len(r.namedGlobs(item)) > 0
}

func (s *success) hasResults() bool { return s.Stdout.Size != 0 || len(s.Outputs) > 0 }

// visitEarlierList calls visit with each name of the earlier list, its item now or -1, and its label if its batch was planned to run.
func (r *revision) visitEarlierList(visit func(name string, item int, label int32)) {
	repeats, labels := make([]int32, r.plan.Items), r.earlier.batches
	r.earlier.visit(func(name string) {
		item, label := r.find(name, 0), int32(0)
		if first := item; first >= 0 {
			repeats[first]++
			if repeats[first] > 1 {
				item = r.find(name, int64(repeats[first]-1))
			}
		}
		if len(labels) > 0 && !r.otherSize {
			label, labels = int32(labels[0]), labels[1:]
		}
		visit(name, item, label)
	}, nil)
}

// labelUnfinished labels the items without a success. A new row in the place of one that is gone is taken for its correction.
func (r *revision) labelUnfinished() {
	b, known, shrunk := &r.oldBatches, slices.Clone(r.seen), false
	r.visitEarlierList(func(_ string, item int, label int32) {
		shrunk = shrunk || item < 0
		if item >= 0 && !known[item] {
			known[item], b.labels[item] = true, label
		}
	})
	if r.plan.Files || !shrunk {
		return
	}
	next := 0
	r.visitEarlierList(func(name string, item int, label int32) {
		if hash := xxh3.HashString(name); item >= 0 {
			next = item + 1
		} else if next < len(known) && !known[next] {
			known[next], b.labels[next] = true, cmp.Or(b.lost[hash], label)
			delete(b.lost, hash)
			next++
		}
	})
}

// formBatches divides the items among batches, and records those that have to run.
func (r *revision) formBatches() {
	if !r.plan.Batches {
		return
	}
	if r.opts.Mode != All && slices.Contains(r.states, Pending) {
		r.labelUnfinished()
	}
	type key struct {
		label int32
		state State
		start int // of adjacent pending items, if their stdout needs a place among that of others
	}
	groups := map[key][]int32{}
	var k key
	quiet := r.oldBatches.last < 0 && r.earlier.stdoutBytes == 0 // tasks have succeeded without stdout
	for i, label := range r.oldBatches.labels {
		if k.label != label || k.state != r.states[i] {
			k = (key{label: label, state: r.states[i]})
			if k.state == Pending && !quiet {
				k.start = i
			}
		}
		groups[k] = append(groups[k], int32(i))
	}
	for k, items := range groups {
		if k.state == Done {
			r.batches = append(r.batches, items)
		} else {
			r.batches = append(r.batches, r.plan.Cut(items, k.label != 0)...)
		}
	}
	slices.SortFunc(r.batches, func(a, b []int32) int { return int(a[0] - b[0]) })
	numbers := make(unfinishedBatches, r.plan.Items)
	for number, items := range r.batches {
		for _, item := range items {
			switch r.states[item] {
			case Pending:
				numbers[item] = int64(number + 1)
			case Skipped:
				numbers[item] = -1 // the journal does not have its name
			case Done:
			}
		}
	}
	r.put(new(slices.DeleteFunc(numbers, func(n int64) bool { return n < 0 })))
	var headless examples
	for _, name := range r.oldBatches.headless {
		if r.oldBatches.lost[xxh3.HashString(name)] != 0 {
			headless.add(name)
		}
	}
	r.warnings = headless.appendTo(r.warnings, headlessFormat, "task")
}

// compareBatchSize records the size of batches, and reports whether the earlier run had another.
func (j *Journal) compareBatchSize() bool {
	if !j.plan.Batches || j.plan.PieceBytes > 0 {
		return false
	}
	_, same := j.addValue(batchSizeKey, roleSetting, xxh3.HashString(j.plan.BatchSize))
	return !same
}
