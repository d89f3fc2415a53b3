package state

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"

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
	for x := range scan[*Backup](s, tableBackups, byID, nil) {
		row(x)
	}
	for x := range scan[*Carryover](s, tableCarryovers, byID, nil) {
		row(x)
	}
	for x := range s.Tombstones() {
		row(x)
	}
	for x := range s.Secrets() {
		row(x)
	}
	for x := range s.AllStanding() {
		row(x)
	}
	for x := range s.Notifications() {
		row(x)
	}
	for x := range s.Uploads() {
		row(x)
	}
	for x := range s.Policies() {
		row(x)
	}
	for x := range scan[*Token](s, tableTokens, byID, nil) {
		row(x)
	}
	for x := range scan[*Namespace](s, tableNamespaces, byID, nil) {
		row(x)
	}
	for x := range s.Pools() {
		row(x)
	}
	for x := range s.JoinTokens() {
		row(x)
	}
	for x := range s.DailyUsage() {
		row(x)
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
