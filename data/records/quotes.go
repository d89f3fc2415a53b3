package records

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// quotes tracks which bytes of a CSV file are outside quoted fields. As in RFC 4180, a quote begins a quoted field only
// at the beginning of the field, and two quotes in it stand for one: the first closes the field, and the second opens
// it again. Fields may be separated by commas, semicolons, tabs or vertical bars.
//
// This is the fast path for regular files. In a file of another dialect, some quote neither opens nor closes a field.
type quotes struct {
	inside    bool
	closed    bool // the last byte was a quote that closed a field
	irregular bool // a quote was in the middle of an unquoted field
	prev      byte // the last byte
}

// opensQuote has the bytes after which a quote begins a quoted field.
var opensQuote = [256]bool{',': true, ';': true, '\t': true, '|': true, '\n': true, '\r': true}

// next returns the first bytes of b[i:] outside quoted fields, b[from:to], and where to continue.
func (q *quotes) next(b []byte, i int) (from, to, more int) {
	if q.inside {
		n := bytes.IndexByte(b[i:], '"')
		if n < 0 {
			return len(b), len(b), len(b)
		}
		i += n + 1
		q.inside, q.closed = false, true
	}
	from = i
	for i < len(b) {
		n := bytes.IndexByte(b[i:], '"')
		if n < 0 {
			i = len(b)
			break
		}
		i += n
		if q.closed && i == from || i > 0 && opensQuote[b[i-1]] || i == 0 && opensQuote[q.prev] {
			q.inside, q.closed = true, false
			return from, i, i + 1
		}
		q.irregular = true
		i++
	}
	if from < len(b) {
		q.closed = false
	}
	return from, i, i
}

// skip follows the quotes in b, 64 bytes at a time. It is several times as fast as next.
func (q *quotes) skip(b []byte) {
	if len(b) == 0 {
		return
	}
	inside, closed := q.inside, -2 // the last quote that closed a field
	if q.closed {
		closed = -1
	}
	before := q.prev
	var rest [64]byte
	for i := 0; i < len(b); i += 64 {
		block := b[i:]
		if len(block) < 64 {
			copy(rest[:], block)
			block = rest[:]
		}
		for m := quoteBits((*[64]byte)(block)); m != 0; m &= m - 1 {
			p := i + bits.TrailingZeros64(m)
			if p > 0 {
				before = b[p-1]
			}
			if inside {
				inside, closed = false, p
			} else if inside = opensQuote[before] || p == closed+1; !inside {
				q.irregular = true
			}
		}
	}
	q.inside, q.closed, q.prev = inside, closed == len(b)-1, b[len(b)-1]
}

// quoteBits returns a bit for each byte of b that is a quote.
func quoteBits(b *[64]byte) (m uint64) {
	const (
		low    = 0x7f7f7f7f7f7f7f7f
		quoted = '"' * 0x0101010101010101
		gather = 0x0002040810204081 // moves the highest bit of each byte into the highest byte
	)
	for i := range 8 {
		w := binary.LittleEndian.Uint64(b[8*i:]) ^ quoted
		zero := ^((w&low + low) | w | low) // the highest bit of each byte that was a quote
		m |= zero * gather >> 56 << (8 * i)
	}
	return m
}
