package records

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"slices"
)

// digests computes the digest of each piece in one pass. The current piece ends at one of the boundaries found so far, so the
// bytes after the last of them are hashed twice: for this piece and for the next.
type digests struct {
	header       hash.Hash // the header
	whole        hash.Hash // the current piece with all bytes up to offset
	upToBoundary hash.Hash // the current piece if it ends at boundary
	next         hash.Hash // the header and the bytes from boundary to offset
	offset       int64
	boundary     int64 // the last offset at which the piece can end

	data       []byte // the current block
	blockStart int64  // where it begins
	held       []byte // the end of the last block, which was not hashed
}

func newDigests() *digests { return &digests{header: sha256.New()} }

func clone(h hash.Hash) hash.Hash {
	c, err := h.(hash.Cloner).Clone()
	if err != nil {
		panic("records: clone a sha256: " + err.Error())
	}
	return c.(hash.Hash)
}

// block sets the current block. All bytes before it were hashed or are held.
func (d *digests) block(b []byte, offset int64) {
	if d != nil {
		d.data, d.blockStart = b, offset-int64(len(d.held))
		if len(d.held) > 0 {
			d.data = slices.Concat(d.held, b)
		}
	}
}

// take returns the bytes that were not hashed yet, up to an offset in the block.
func (d *digests) take(to int64) []byte {
	b := d.data[d.offset-d.blockStart : to-d.blockStart]
	d.offset = to
	return b
}

// begin ends the header.
func (d *digests) begin(offset int64) {
	if d == nil {
		return
	}
	if offset > d.offset {
		d.header.Write(d.take(offset))
	}
	d.whole, d.upToBoundary, d.next, d.boundary = clone(d.header), clone(d.header), clone(d.header), offset
}

// mark notes that the piece can end at an offset in the block.
func (d *digests) mark(offset int64) {
	d.whole.Write(d.take(offset))
	d.upToBoundary, d.next, d.boundary = clone(d.whole), clone(d.header), offset
}

// cut returns the digest of the piece that ends at an offset.
func (d *digests) cut(offset int64) string {
	if d == nil {
		return ""
	}
	if offset > d.boundary {
		d.mark(offset)
	}
	sum := hex.EncodeToString(d.upToBoundary.Sum(nil))
	d.whole = clone(d.next)
	return sum
}

// end hashes the block up to settled, and holds the rest, which may yet begin a piece. last is the last offset at which the piece can end.
func (d *digests) end(last, settled int64, inHeader bool) {
	switch {
	case d == nil:
		return
	case inHeader:
		d.header.Write(d.take(d.blockStart + int64(len(d.data))))
		return
	case last > d.boundary:
		d.mark(last)
	}
	b := d.take(settled)
	d.held = append(d.held[:0], d.data[settled-d.blockStart:]...)
	d.whole.Write(b)
	d.next.Write(b)
}
