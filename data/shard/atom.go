package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"

	"github.com/sheaf-run/agent/sheaf"
)

// Atom is a compact form of [sheaf.Atom] for processing millions of them. Its strings may share memory with other
// atoms of the listing.
type Atom struct {
	Path  string
	Input string // "" for a directory that contains several mounts
	Dir   bool
	Size  int64  // bytes; for a directory, the sum of its files
	MTime int64  // ns since 1970, for a file without a Tag
	Tag   string // its identity, unless that is size and time
	// These are as in [sheaf.Entry]. Manifests do not store them.
	Stamp, Version uint64
}

// Identity returns the identity as in [sheaf.Atom].
func (a *Atom) Identity() string {
	if a.Tag != "" {
		return a.Tag
	}
	if a.Dir {
		return ""
	}
	return sheaf.StatIdentity(a.Size, a.MTime)
}

// View is a shard during processing. Its slices are reused for the next shard.
type View struct {
	Index int
	Key   string // of its group
	Bytes int64
	Atoms []Atom
	Ends  []int32 // end of each datum in Atoms; nil if every atom is a datum

	// Keys has the key of each datum. It is empty if all have the shard's Key.
	Keys []string

	// Print is the shard's fingerprint, if it was read from a manifest that has fingerprints.
	Print Fingerprint
}

// hoistCommonKey moves the key to the shard if all data have the same one.
func (v *View) hoistCommonKey() {
	v.Key = ""
	for _, k := range v.Keys {
		if k != v.Keys[0] {
			return
		}
	}
	v.Key, v.Keys = v.Keys[0], v.Keys[:0]
}

// reset removes the data but keeps the key, since a group can have several shards.
func (v *View) reset() {
	clear(v.Atoms)
	clear(v.Keys)
	v.Atoms, v.Bytes, v.Keys = v.Atoms[:0], 0, v.Keys[:0]
	if v.Ends != nil {
		v.Ends = v.Ends[:0]
	}
}

// key returns the key of datum i.
func (v *View) key(i int) string {
	if len(v.Keys) == 0 {
		return v.Key
	}
	return v.Keys[i]
}

// Shard returns a copy as a [sheaf.Shard].
func (v *View) Shard() sheaf.Shard {
	s := sheaf.Shard{Index: v.Index, Key: v.Key}
	atoms := make([]sheaf.Atom, len(v.Atoms))
	for i := range v.Atoms {
		a := &v.Atoms[i]
		atoms[i] = sheaf.Atom{Path: a.Path, Input: a.Input, Size: a.Size, Dir: a.Dir, Identity: a.Identity()}
	}
	if v.Ends == nil {
		s.Data = make([]sheaf.Datum, len(atoms))
		for i := range atoms {
			s.Data[i] = sheaf.Datum{Key: v.key(i), Atoms: atoms[i : i+1 : i+1]}
		}
		return s
	}
	s.Data = make([]sheaf.Datum, len(v.Ends))
	from := 0
	for i, end := range v.Ends {
		s.Data[i] = sheaf.Datum{Key: v.key(i), Atoms: atoms[from:end:end]}
		from = int(end)
	}
	return s
}

// distinctBytes returns the total size of atoms, counting each path once.
func distinctBytes(atoms []Atom) (bytes int64) {
	for i := range atoms {
		if i > 0 && atoms[i].Path <= atoms[i-1].Path {
			return dedupedBytes(atoms)
		}
		bytes += atoms[i].Size
	}
	return bytes
}

func dedupedBytes(atoms []Atom) (bytes int64) {
	seen := make(map[string]struct{}, len(atoms))
	for i := range atoms {
		if _, ok := seen[atoms[i].Path]; !ok {
			seen[atoms[i].Path] = struct{}{}
			bytes += atoms[i].Size
		}
	}
	return bytes
}

// treePrefix is the prefix of a directory's identity.
const treePrefix = "tree:"

// TreeHash computes the identity of a directory atom from all entries below it.
type TreeHash struct {
	skip int // length of the directory's path, which is not hashed
	size int64
	sum  hash.Hash
	buf  []byte
}

// NewTreeHash returns a hash for the directory at an absolute path.
func NewTreeHash(dir string) *TreeHash {
	h := &TreeHash{sum: sha256.New()}
	h.reset(dir)
	return h
}

func (h *TreeHash) reset(dir string) {
	h.sum.Reset()
	h.size, h.buf, h.skip = 0, h.buf[:0], len(dir)+1
	if dir == "/" {
		h.skip = 1
	}
}

// Add adds the next entry below the directory, in listing order. It ignores all but files and directories.
func (h *TreeHash) Add(e *sheaf.Entry) {
	if e.Kind != sheaf.EntryFile && e.Kind != sheaf.EntryDir {
		return
	}
	rel := e.Path[h.skip:]
	h.buf = binary.AppendUvarint(append(h.buf, byte(e.Kind)), uint64(len(rel)))
	h.buf = append(h.buf, rel...)
	if e.Kind == sheaf.EntryFile {
		h.size += e.Size
		h.buf = binary.AppendUvarint(h.buf, uint64(len(e.Tag)))
		h.buf = append(h.buf, e.Tag...)
		h.buf = binary.AppendVarint(h.buf, e.Size)
		if e.Tag == "" {
			h.buf = binary.AppendVarint(h.buf, e.MTime)
		}
	}
	if len(h.buf) >= hashBufferSize {
		h.sum.Write(h.buf)
		h.buf = h.buf[:0]
	}
}

// hashBufferSize is how many bytes are hashed at once, to make the cost of calls negligible.
const hashBufferSize = 4 << 10

// Identity returns "tree:" and the hex digest of the added entries, and the total size of the files.
func (h *TreeHash) Identity() (identity string, size int64) {
	h.sum.Write(h.buf)
	h.buf = h.buf[:0]
	var sum [sha256.Size]byte
	var formatted [len(treePrefix) + 2*sha256.Size]byte
	hex.Encode(formatted[copy(formatted[:], treePrefix):], h.sum.Sum(sum[:0]))
	return string(formatted[:]), h.size
}
