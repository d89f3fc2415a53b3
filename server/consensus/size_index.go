package consensus

import (
	"slices"
	"sort"
)

const (
	// entryOverhead is the size of an entry without its data: its other fields and its share of the store's pages.
	entryOverhead = 96
	// markInterval is the number of entries per mark of a sizeIndex. The index needs 16 bytes for each mark, and its estimates are accurate
	// to one mark.
	markInterval = 64
)

// sizeIndex estimates the size of all log entries after an index. It limits by bytes when snapshots are taken and how
// many entries remain after them.
type sizeIndex struct {
	marks []sizeMark // ascending by index
	last  uint64     // index of the latest entry
	total int64      // bytes of all entries ever appended
}

// sizeMark records the total before the entry at index.
type sizeMark struct {
	index uint64
	total int64
}

func (x *sizeIndex) append(index uint64, size int64) {
	if len(x.marks) == 0 || index >= x.marks[len(x.marks)-1].index+markInterval {
		x.marks = append(x.marks, sizeMark{index, x.total})
	}
	x.last = index
	x.total += size
}

// delete removes entries at either end of the log.
func (x *sizeIndex) delete(minIndex, maxIndex uint64) {
	if maxIndex >= x.last { // another leader replaced the latest entries
		i := sort.Search(len(x.marks), func(i int) bool { return x.marks[i].index >= minIndex })
		if i < len(x.marks) {
			x.total = x.marks[i].total
			x.marks = x.marks[:i]
		}
		x.last = min(x.last, minIndex-1)
		return
	}
	i := sort.Search(len(x.marks), func(i int) bool { return x.marks[i].index > maxIndex })
	x.marks = slices.Clone(x.marks[max(i-1, 0):])
}

func (x *sizeIndex) bytesSince(index uint64) int64 {
	if index >= x.last || len(x.marks) == 0 {
		return 0
	}
	i := sort.Search(len(x.marks), func(i int) bool { return x.marks[i].index > index })
	return x.total - x.marks[max(i-1, 0)].total
}

func (x *sizeIndex) countWithin(limit int64) uint64 {
	i := sort.Search(len(x.marks), func(i int) bool { return x.total-x.marks[i].total <= limit })
	if i == len(x.marks) {
		return 0
	}
	return x.last - x.marks[i].index + 1
}
