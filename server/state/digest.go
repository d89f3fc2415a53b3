package state

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/zeebo/xxh3"
)

// Digest returns a string that is equal on two servers exactly if they hold the same state. The index of the last log entry does not affect
// it. Rows and pages are hashed once, so that the cost of a call depends on the changes since the last one.
func (s *Snapshot) Digest() string {
	h := xxh3.New()
	m := s.meta
	m.Index = 0
	row := func(v any) {
		b, err := json.Marshal(v)
		must(err)
		_, _ = h.Write(b)
	}
	row(m)
	for n := range s.allNodes() {
		row(n)
	}
	var b [8]byte
	for r := range s.Runs() {
		binary.LittleEndian.PutUint64(b[:], r.hash())
		_, _ = h.Write(b[:])
	}
	for _, t := range slices.Concat(workTables, accessTables, capacityTables, memberTables) {
		for x := range scan[any](s, t.name, byID, nil) {
			row(x)
			for _, slice := range storedSlices(x) {
				row(slice)
			}
		}
	}
	sum := h.Sum128().Bytes()
	return hex.EncodeToString(sum[:])
}

// hash returns the digest of the row and its partitions. It is computed once.
func (r *Run) hash() uint64 {
	if d := r.digest.Load(); d != 0 {
		return d
	}
	b, err := json.Marshal(r.record())
	must(err)
	if r.Partitions != nil {
		b = binary.LittleEndian.AppendUint64(b, r.Partitions.Digest())
	}
	d := max(xxh3.Hash(b), 1)
	r.digest.Store(d)
	return d
}
