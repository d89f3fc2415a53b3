// Package pack defines the format of uploads. An upload is a list of packs, which are byte strings named by their sha256. A data
// pack has the contents of consecutive small files, or a section of a large one. An index is a pack that describes consecutive
// entries of the tree. Names and times are only in indexes, so a touched file changes no data pack.
package pack

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"github.com/sheaf-run/agent/sheaf"
)

// A node stores a pack as the only file of the only output of a run.
const (
	OutputName = "pack"
	FileName   = "data"
)

// version is the first byte of an index.
const version = 1

// Digest is a sha256.
type Digest = [sha256.Size]byte

// Ref names a pack.
type Ref struct {
	Digest Digest
	Size   int64
}

// Kind is the type of an entry. Its values are part of the format.
type Kind byte

// The kinds.
const (
	File Kind = iota
	Executable
	Link
	Dir // its path ends with a slash; directories with entries need none of their own
)

// Entry is a file, link or directory. Entries are in bytewise order of Path.
type Entry struct {
	Path  string
	Kind  Kind
	MTime int64  // of a file, in ns since 1970; 0 if it has none
	Link  string // the relative target
	Parts []Part // of a file; none if it is empty
}

// Part is a section of a pack.
type Part struct {
	Pack         int // position in Index.Packs
	Offset, Size int64
	Digest       Digest
}

// Index describes consecutive entries.
type Index struct {
	Packs   []Ref
	Entries []Entry
}

// Size returns the size of the entry's content.
func (e *Entry) Size() (n int64) {
	for _, p := range e.Parts {
		n += p.Size
	}
	return n
}

// Encode returns the bytes of the index. Equal indexes have equal bytes.
func (x *Index) Encode() []byte {
	b := []byte{version}
	number := func(n int64) { b = binary.AppendVarint(b, n) }
	number(int64(len(x.Packs)))
	for _, p := range x.Packs {
		number(p.Size)
		b = append(b, p.Digest[:]...)
	}
	for _, e := range x.Entries {
		number(int64(e.Kind))
		for _, s := range []string{e.Path, e.Link} {
			number(int64(len(s)))
			b = append(b, s...)
		}
		number(e.MTime)
		number(int64(len(e.Parts)))
		for _, p := range e.Parts {
			number(int64(p.Pack))
			number(p.Offset)
			number(p.Size)
			b = append(b, p.Digest[:]...)
		}
	}
	return b
}

var errMalformed = errors.New("the index of the upload is malformed, or of a newer version")

// decoder reads an index. After an error it returns zeros.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) varint() int64 {
	n, length := binary.Varint(d.rest)
	if length <= 0 {
		d.rest, d.err = nil, errMalformed
		return 0
	}
	d.rest = d.rest[length:]
	return n
}

// number reads a number from 0 to limit.
func (d *decoder) number(limit int64) int64 {
	n := d.varint()
	if n < 0 || n > limit {
		d.rest, d.err = nil, errMalformed
		return 0
	}
	return n
}

func (d *decoder) bytes(n int64) []byte {
	if n > int64(len(d.rest)) {
		d.rest, d.err = nil, errMalformed
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) digest() (sum Digest) {
	copy(sum[:], d.bytes(sha256.Size))
	return sum
}

func (d *decoder) string() string { return string(d.bytes(d.number(int64(len(d.rest))))) }

// count reads the length of a list whose elements each have a digest.
func (d *decoder) count() int64 { return d.number(int64(len(d.rest) / sha256.Size)) }

func (d *decoder) packs() (packs []Ref) {
	if v := d.bytes(1); v == nil || v[0] != version {
		d.rest, d.err = nil, errMalformed
	}
	for range d.count() {
		packs = append(packs, Ref{Size: d.number(sheaf.MaxPackBytes), Digest: d.digest()})
	}
	return packs
}

// DecodePacks returns the data packs of an encoded index, without decoding its entries.
func DecodePacks(b []byte) ([]Ref, error) {
	d := &decoder{rest: b}
	packs := d.packs()
	return packs, d.err
}

// MaxEntries is the maximum number of entries of an index. With the longest paths and links they fit in a pack.
const MaxEntries = 2048

// Decode parses an index. It checks that each part is within a pack, and leaves paths to the caller.
func Decode(b []byte) (*Index, error) {
	d := &decoder{rest: b}
	x := &Index{Packs: d.packs()}
	for len(d.rest) > 0 {
		e := Entry{Kind: Kind(d.number(int64(Dir))), Path: d.string(), Link: d.string(), MTime: d.varint()}
		for range d.count() {
			p := Part{Pack: int(d.number(int64(len(x.Packs)) - 1))}
			if d.err != nil {
				break
			}
			p.Offset = d.number(x.Packs[p.Pack].Size)
			p.Size, p.Digest = d.number(x.Packs[p.Pack].Size-p.Offset), d.digest()
			e.Parts = append(e.Parts, p)
		}
		if len(x.Entries) == MaxEntries {
			return nil, errMalformed
		}
		x.Entries = append(x.Entries, e)
	}
	return x, d.err
}
