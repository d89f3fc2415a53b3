package items

import "slices"

// Numbered reports whether the items are batches with a number.
func (l *List) Numbered() bool { return l.numbered }

// Item returns the item that has a member.
func (l *List) Item(member int) int {
	if l.starts == nil {
		return member
	}
	item, found := slices.BinarySearch(l.starts, int32(member))
	if !found {
		item--
	}
	return item
}

// TaskName returns the name of a partition with count consecutive members.
func (l *List) TaskName(first, count int) string {
	if count == 1 || l.starts != nil {
		return l.Name(l.Item(first))
	}
	return l.rangeName(first, count)
}

// CutAtGaps divides the batches whose items are not adjacent in the list.
func (p *Plan) CutAtGaps() {
	if p.starts == nil {
		return
	}
	for i := 1; i < len(p.items); i++ {
		if p.items[i] != p.items[i-1]+1 {
			p.starts = append(p.starts, int32(i))
		}
	}
	slices.Sort(p.starts)
	p.starts = slices.Compact(p.starts)
}
