package shard

import (
	"encoding/binary"
	"slices"
)

// bufferBlockSize is the block size in bytes for buffered atoms: large enough for few blocks, small enough that growing one
// copies little.
const bufferBlockSize = 256 << 10

// atomBuffer stores atoms until they can be passed on, front-coded in order of arrival: some 15 bytes for a file with
// similar neighbors.
type atomBuffer struct {
	blocks [][]byte
	n      int64
	bytes  int64 // total size of the atoms

	path  []byte // of the last atom, from the second one on: most groups have only one
	mtime int64
}

// inputNames numbers the names of inputs in order of appearance.
type inputNames struct {
	names []string
	last  int
}

func (t *inputNames) id(name string) uint64 {
	if t.last < len(t.names) && t.names[t.last] == name {
		return uint64(t.last)
	}
	t.last = slices.Index(t.names, name)
	if t.last < 0 {
		t.last, t.names = len(t.names), append(t.names, name)
	}
	return uint64(t.last)
}

func (h *atomBuffer) put(a *Atom, inputs *inputNames) {
	if h.n == 1 {
		_ = h.replay(inputs, func(first *Atom) error { // returns only errors of the callback, which has none
			h.path, h.mtime = append(h.path, first.Path...), first.MTime
			return nil
		})
	}
	if len(h.blocks) == 0 || len(h.blocks[len(h.blocks)-1]) >= bufferBlockSize {
		h.blocks = append(h.blocks, nil)
	}
	b := h.blocks[len(h.blocks)-1]
	shared := 0
	if h.n > 0 {
		shared = commonPrefix(h.path, a.Path)
	}
	flags := inputs.id(a.Input) << 4
	if a.Dir {
		flags |= 1
	}
	if a.Tag != "" {
		flags |= 2
	}
	if a.Stamp != 0 {
		flags |= 4
	}
	if a.Version != 0 {
		flags |= 8
	}
	b = binary.AppendUvarint(b, flags)
	b = binary.AppendUvarint(b, uint64(shared))
	b = appendBytes(b, a.Path[shared:])
	b = binary.AppendVarint(b, a.Size)
	if a.Tag != "" {
		b = appendBytes(b, a.Tag)
	} else {
		b = binary.AppendVarint(b, a.MTime-h.mtime)
	}
	if a.Stamp != 0 {
		b = binary.AppendUvarint(b, a.Stamp)
	}
	if a.Version != 0 {
		b = binary.AppendUvarint(b, a.Version)
	}
	h.blocks[len(h.blocks)-1] = b
	if h.n > 0 {
		h.path = append(h.path[:shared], a.Path[shared:]...)
		h.mtime = a.MTime
		if a.Tag != "" {
			h.mtime = 0
		}
	}
	h.n++
	h.bytes += a.Size
}

// replay passes the atoms to yield in order. It reuses the atom after yield returns.
func (h *atomBuffer) replay(inputs *inputNames, yield func(*Atom) error) error {
	var path []byte
	var mtime int64
	for _, b := range h.blocks {
		next := func() uint64 {
			v, n := binary.Uvarint(b)
			b = b[n:]
			return v
		}
		signed := func() int64 {
			v, n := binary.Varint(b)
			b = b[n:]
			return v
		}
		bytes := func() []byte {
			n := next()
			s := b[:n]
			b = b[n:]
			return s
		}
		for len(b) > 0 {
			flags := next()
			path = append(path[:next()], bytes()...)
			a := Atom{Path: string(path), Input: inputs.names[flags>>4], Dir: flags&1 != 0, Size: signed()}
			if flags&2 != 0 {
				a.Tag, mtime = string(bytes()), 0
			} else {
				mtime += signed()
				a.MTime = mtime
			}
			if flags&4 != 0 {
				a.Stamp = next()
			}
			if flags&8 != 0 {
				a.Version = next()
			}
			if err := yield(&a); err != nil {
				return err
			}
		}
	}
	return nil
}

func appendBytes[T ~string | ~[]byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// commonPrefix returns the length of the common prefix of two paths.
func commonPrefix[A, B string | []byte](a A, b B) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}
