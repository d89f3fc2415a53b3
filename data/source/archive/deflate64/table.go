package deflate64

import "math/bits"

// table decodes symbols by the next bits of the input.
type table struct {
	mask    uint64
	entries []uint16 // symbol<<4 | length of its code; 0 for an unused code
}

// build builds the table of a canonical code from the code lengths of its symbols; 0 marks an unused symbol. It
// reports whether the lengths form a valid code. As in zlib, the code may be incomplete: a block may have one
// distance, or none.
func (t *table) build(lengths []uint8) bool {
	var count, next [maxBits + 2]uint32
	longest := uint8(1)
	for _, n := range lengths {
		count[n]++
		longest = max(longest, n)
	}
	count[0] = 0
	code := uint32(0)
	for n := uint8(1); n <= longest; n++ {
		code = (code + count[n-1]) << 1
		next[n] = code
		if code+count[n] > 1<<n {
			return false
		}
	}
	size := 1 << longest
	if cap(t.entries) < size {
		t.entries = make([]uint16, size)
	}
	t.entries = t.entries[:size]
	clear(t.entries)
	t.mask = uint64(size - 1)
	for symbol, n := range lengths {
		if n == 0 {
			continue
		}
		first := bits.Reverse32(next[n]) >> (32 - n)
		next[n]++
		for i := int(first); i < size; i += 1 << n {
			t.entries[i] = uint16(symbol)<<4 | uint16(n)
		}
	}
	return true
}
