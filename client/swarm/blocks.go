package swarm

import (
	"iter"
	"math/bits"
)

const (
	// maxBlocks is the number of blocks of a large file. A swarm takes the time of one copy, plus a few blocks for each doubling of
	// its members.
	maxBlocks = 128
	// minBlockBytes is the size of the blocks of smaller files.
	minBlockBytes = 32 << 10
)

// blockSet is a set of the blocks of a file.
type blockSet [maxBlocks / 64]uint64

func blockRange(first, count int) (s blockSet) {
	for b := first; b < first+count; b++ {
		s.add(b)
	}
	return s
}

func (s *blockSet) add(block int) { s[block/64] |= 1 << (block % 64) }

func (s blockSet) has(block int) bool { return block < maxBlocks && s[block/64]&(1<<(block%64)) != 0 }

func (s blockSet) isEmpty() bool { return s == blockSet{} }

func (s blockSet) len() int { return bits.OnesCount64(s[0]) + bits.OnesCount64(s[1]) }

func (s blockSet) union(o blockSet) blockSet { return blockSet{s[0] | o[0], s[1] | o[1]} }

func (s blockSet) intersect(o blockSet) blockSet { return blockSet{s[0] & o[0], s[1] & o[1]} }

func (s blockSet) without(o blockSet) blockSet { return blockSet{s[0] &^ o[0], s[1] &^ o[1]} }

// all yields the blocks in ascending order.
func (s blockSet) all() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, word := range s {
			for ; word != 0; word &= word - 1 {
				if !yield(64*i + bits.TrailingZeros64(word)) {
					return
				}
			}
		}
	}
}
