package items

import (
	"iter"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

// Budget limits the arguments of one command.
type Budget struct {
	Bytes int                  // available for the members
	Cost  func(member int) int // bytes that a member takes
}

// Plan assigns items to partitions.
type Plan struct {
	List *List

	items  []int32
	starts []int32 // index of each partition's first item, and the end; nil if each has one item

	// A plan from PlanBatches has only some of the batches.
	numbers []int32 // the index of each partition among all batches
	total   int     // the number of all batches
}

// Plan returns the partitions of the items that keep accepts, or of all items if it is nil.
func (l *List) Plan(keep func(item int) bool, budget Budget) *Plan {
	p := &Plan{List: l}
	for i := range l.Len() {
		if keep == nil || keep(i) {
			p.items = append(p.items, int32(i))
		}
	}
	if !l.Batched() || l.numbered {
		return p
	}
	p.starts = []int32{0}
	for _, batch := range l.Cut(p.items, budget, false) {
		p.starts = append(p.starts, p.starts[len(p.starts)-1]+int32(len(batch)))
	}
	return p
}

// Cut divides items into batches. If together is set, the items were one batch in an earlier run, and -max-bytes does not divide them
// even if they have grown.
func (l *List) Cut(items []int32, budget Budget, together bool) (batches [][]int32) {
	var start, cost int
	var size int64
	o := &l.options
	for index, item := range items {
		itemCost, itemSize := budget.Cost(int(item)), l.size(int(item))
		cost += itemCost
		size += itemSize
		hasCount := o.BatchSize > 0 && index-start == o.BatchSize
		tooLarge := o.MaxBytes > 0 && size > o.MaxBytes && !together
		full := hasCount || tooLarge || cost > budget.Bytes
		if full && index > start {
			batches = append(batches, items[start:index])
			start, cost, size = index, itemCost, itemSize
		}
	}
	if start < len(items) {
		batches = append(batches, items[start:])
	}
	return batches
}

// PlanBatches returns an empty plan for a list of total batches. Add selects the batches to run.
func (l *List) PlanBatches(total int) *Plan { return &Plan{List: l, starts: []int32{0}, total: total} }

// Add adds a batch to the result of PlanBatches. number is its index among all batches.
func (p *Plan) Add(number int, items []int32) {
	p.items = append(p.items, items...)
	p.numbers = append(p.numbers, int32(number))
	p.starts = append(p.starts, int32(len(p.items)))
}

// Number returns the index of a partition among those of all items, also the finished ones.
func (p *Plan) Number(partition int) int {
	switch {
	case p.starts == nil:
		return p.List.Number(int(p.items[partition])) - 1
	case p.numbers != nil:
		return int(p.numbers[partition])
	}
	return partition
}

// Total returns the number of the partitions of all items.
func (p *Plan) Total() int {
	if p.starts == nil {
		return p.List.Number(p.List.Len() - 1)
	}
	return max(p.total, p.Len())
}

// size returns the bytes that a member counts for -max-bytes.
func (l *List) size(member int) (size int64) {
	if l.Kind == Objects {
		return l.objects[member].Size
	}
	if l.sizes != nil {
		return l.sizes[member]
	}
	for _, v := range l.Values(member) {
		size += int64(len(v))
	}
	return size
}

// NumberBatches turns each batch into one item with a number. A command whose outputs are named by that number needs this: a resumed
// run must not give the number of a finished batch to other items. With ownOut, the number is also its path below -o.
func (l *List) NumberBatches(budget Budget, ownOut bool) {
	if !l.Batched() || l.numbered || l.Kind == Staged {
		return
	}
	l.starts = l.Plan(nil, budget).starts
	l.numbered, l.ownOut = true, ownOut
	l.keys = make([]string, len(l.starts)-1)
	for i := range l.keys {
		l.keys[i] = strconv.Itoa(i + 1)
	}
}

// CheckGroups returns an error if the members of a group do not fit into one command.
func (l *List) CheckGroups(budget Budget) error {
	for i := range l.keys {
		first, end := l.Members(i)
		cost := 0
		for m := first; m < end; m++ {
			cost += budget.Cost(m)
		}
		if cost > budget.Bytes && end-first > 1 {
			return sheaf.TooLarge.Errorf("the %d files of group %q do not fit into the arguments of one command", end-first, l.keys[i]).
				WithLimitf("%d bytes", budget.Bytes).WithHint("use smaller groups, or let the command find the files by {key}")
		}
	}
	return nil
}

// Len returns the number of partitions.
func (p *Plan) Len() int {
	if p.starts != nil {
		return len(p.starts) - 1
	}
	return len(p.items)
}

// Items returns the items of a partition, as indexes into the list. The caller must not change them.
func (p *Plan) Items(partition int) []int32 {
	if p.starts != nil {
		return p.items[p.starts[partition]:p.starts[partition+1]]
	}
	return p.items[partition : partition+1]
}

// Members returns the members of all items of a partition.
func (p *Plan) Members(partition int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for _, item := range p.Items(partition) {
			for m, end := p.List.Members(int(item)); m < end; m++ {
				if !yield(m) {
					return
				}
			}
		}
	}
}

// Name returns a partition as the user knows it. It may contain any byte.
func (p *Plan) Name(partition int) string {
	items := p.Items(partition)
	if len(items) > 1 {
		return p.List.rangeName(int(items[0]), len(items))
	}
	return p.List.Name(int(items[0]))
}

// Out returns a partition's own path below -o, with slashes. It is "" for -o itself.
func (p *Plan) Out(partition int) string { return p.List.Out(int(p.Items(partition)[0])) }
