package table

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/zeebo/xxh3"

	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// Digest returns a hash of the table. Equal tables have the same digest. Pages are hashed once, so that the cost of a
// call depends on the changes since the last one.
func (t *Table) Digest() uint64 {
	h := xxh3.New()
	var b [16]byte
	for k, p := range t.storedPages() {
		binary.LittleEndian.PutUint64(b[:], uint64(k))
		binary.LittleEndian.PutUint64(b[8:], p.hash())
		_, _ = h.Write(b[:])
	}
	binary.LittleEndian.PutUint64(b[:], uint64(t.n))
	_, _ = h.Write(b[:8])
	return h.Sum64()
}

// storedPages yields the pages that exist, with their numbers.
func (t *Table) storedPages() iter.Seq2[int, *page] {
	return func(yield func(int, *page) bool) {
		for gi, g := range t.groups {
			if g == nil {
				continue
			}
			for i, p := range g.pages {
				if p != nil && !yield(gi*groupSize+i, p) {
					return
				}
			}
		}
	}
}

// Encoded yields the existing pages in the format that Decoder reads. A slice is valid until the next iteration.
func (t *Table) Encoded() iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for k, p := range t.storedPages() {
			b := []byte{byte(p.fill)}
			if p.data != nil {
				b = p.encoded()
			}
			if !yield(k, b) {
				return
			}
		}
	}
}

// Decoder rebuilds a table from the pages that Encoded yields.
type Decoder struct{ e *Edit }

// NewDecoder starts a table of n partitions.
func NewDecoder(n int) *Decoder { return &Decoder{New(n).Edit()} }

// Page adds page k. It copies b.
func (d *Decoder) Page(k int, b []byte) error {
	t := &d.e.t
	if k < 0 || k >= t.pageCount() || t.page(k) != nil {
		return fmt.Errorf("page %d of %d does not belong here", k, t.pageCount())
	}
	n := t.pageLen(k)
	if len(b) == 1 && b[0] < byte(stateCount) && b[0] != byte(sheaf.PartitionPending) {
		d.e.replace(k, sheaf.PartitionState(b[0]))
		return nil
	}
	if len(b)%n != 0 || !slices.Contains(rowLengths[:], len(b)/n) {
		return fmt.Errorf("page %d has %d bytes, not %d", k, len(b), n*rowBytes)
	}
	g := d.e.writableGroup(k / groupSize)
	p := &page{n: uint16(n), data: append([]byte(nil), b...)}
	g.counts[sheaf.PartitionPending] -= uint32(n)
	t.counts[sheaf.PartitionPending] -= n
	for i := range n {
		s := p.state(i)
		if int(s) >= stateCount {
			return fmt.Errorf("page %d has a partition in state %d", k, s)
		}
		p.counts[s]++
		g.counts[s]++
		t.counts[s]++
		if s == sheaf.PartitionPending && p.started(i) != 0 {
			d.e.delay(g, p, 1)
		}
		d.e.countOnNodes(p, s, p.holders(i), +1)
	}
	g.pages[k%groupSize] = p
	return nil
}

// Table ends the decoding and returns the table.
func (d *Decoder) Table() *Table { return d.e.Table() }
