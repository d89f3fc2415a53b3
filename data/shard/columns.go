package shard

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"strings"
)

// A chunk has a byte with its compression, a header, and one column after another, each with its length. Numbers are
// varints.
//
//	first    the first partition that begins in the chunk; without any, the next one to begin
//	begun    number of partitions that begin in the chunk
//	open     1 if the last of its partitions continues in the next chunk
//	before   number of atoms in earlier chunks, of a partition that continues here
//	inputs   their names
//	shards   for each partition that begins here, or for the one that continues, its number of atoms
//	keys     for each partition that begins here: bytes shared with the previous key, and the rest
//	kinds    for each atom, see below
//	names    keys of data that have their own, encoded like keys
//	prints   at the very end, and optional: the fingerprint of each partition that begins here
//	…        for each atom its input; its path relative to the previous one: bytes shared at the
//	         start, shared at the end, and new ones between; its size; its time minus the previous
//	         one; its tag
//
// Columns of similar values compress far better than rows.
const (
	colShards = iota
	colKeys
	colKinds
	colNames
	colInputs
	colPrefix
	colSuffix
	colMiddleLen
	colMiddle
	colSizes
	colTimes
	colTags
	colPrints
	numColumns
)

// Bits of an atom's kind.
const (
	kindDir  = 1
	kindEnds = 2  // the last atom of its datum
	kindTag  = 4  // the identity is a string
	kindName = 16 // with kindEnds: the datum has its own key
	kindTree = 8  // the identity is treePrefix and a sha256, stored in half the bytes
)

const (
	// maxRaw is the largest chunk before compression. Incompressible data still fits.
	maxRaw = MaxChunk - 64

	// maxPath is the longest path of an atom, or key of a group, in bytes: six times Linux's limit. An atom with both
	// and a tag still fits in a chunk.
	maxPath = 24 << 10

	// maxTag is the longest identity in bytes.
	maxTag = 4 << 10

	// atomSlack is the maximum size of an atom without its path and tag, and of a shard without its key.
	atomSlack = 112

	// maxExpanded limits the total size of the paths and keys in a chunk, so that a forged one cannot expand to
	// gigabytes.
	maxExpanded = 8 << 20
)

// errCorrupt is the error for a chunk that no [Writer] has written.
var errCorrupt = errors.New("the shard manifest is corrupt")

// column has the bytes of a column or, when reading, those that are left.
type column []byte

func (c *column) uint(v uint64) { *c = binary.AppendUvarint(*c, v) }
func (c *column) int(v int64)   { *c = binary.AppendVarint(*c, v) }

// cursor reads numbers and bytes. After an error it returns zeros, and bad is set.
type cursor struct {
	rest   []byte
	failed bool
}

func (c *cursor) uint() uint64 {
	v, n := binary.Uvarint(c.rest)
	if n <= 0 {
		c.rest, c.failed = nil, true
		return 0
	}
	c.rest = c.rest[n:]
	return v
}

func (c *cursor) int() int64 {
	v, n := binary.Varint(c.rest)
	if n <= 0 {
		c.rest, c.failed = nil, true
		return 0
	}
	c.rest = c.rest[n:]
	return v
}

func (c *cursor) bytes(n uint64) []byte {
	if n > uint64(len(c.rest)) {
		c.rest, c.failed = nil, true
		return nil
	}
	b := c.rest[:n]
	c.rest = c.rest[n:]
	return b
}

// packTree returns the digest in a directory's identity; ok is false for other identities.
func packTree(tag string) (sum []byte, ok bool) {
	digits, ok := strings.CutPrefix(tag, treePrefix)
	if !ok || len(digits) != 64 || strings.ToLower(digits) != digits {
		return nil, false
	}
	sum, err := hex.DecodeString(digits)
	return sum, err == nil
}

func unpackTree(sum []byte) string { return treePrefix + hex.EncodeToString(sum) }
