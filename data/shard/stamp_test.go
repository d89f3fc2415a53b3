package shard

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// writeStamped writes shards of the given numbers of atoms, and returns the chunks and the IDs that they should have.
func writeStamped(t testing.TB, sizes ...int) (chunks [][]byte, want []ID) {
	w := NewWriter(func(c Chunk) error { chunks = append(chunks, c.Data); return nil })
	w.Prints = NewFingerprinter(&sheaf.Job{Split: &sheaf.Split{}})
	w.Prints.ProgramsModifiedMs = 7
	for i, n := range sizes {
		v := &View{Index: i}
		for j := range n {
			v.Atoms = append(v.Atoms, Atom{Path: fmt.Sprintf("/%d/%d", i, j), Stamp: uint64(i + j)})
		}
		want = append(want, ID{w.Prints.Fingerprint(v), w.Prints.Stamp(v)})
		if err := w.Add(v); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return chunks, want
}

// TestStampsReadBack: each partition keeps its stamp, also if it moves to the next chunk or spans several.
func TestStampsReadBack(t *testing.T) {
	sizes := slices.Concat(slices.Repeat([]int{1}, 5000), []int{4000, 4000, 20_000, 1})
	chunks, want := writeStamped(t, sizes...)
	var got []ID
	for _, c := range chunks {
		_, ids, err := IDs(c)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, ids...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %d IDs, want the %d that were written", len(got), len(want))
	}
	if got := ProgramsModifiedMs(chunks[0]); got != 7 {
		t.Errorf("got the programs' time %d, want 7", got)
	}
	if shards, err := Decode(chunks, 0, len(sizes)); err != nil || len(shards) != len(sizes) {
		t.Errorf("got %d shards, %v, want %d", len(shards), err, len(sizes))
	}
}

// FuzzIDs: a chunk is rejected, or has an ID for each fingerprint.
func FuzzIDs(f *testing.F) {
	chunks, _ := writeStamped(f, 1, 2)
	f.Add(chunks[0])
	f.Fuzz(func(t *testing.T, chunk []byte) {
		_, ids, err := IDs(chunk)
		if _, prints, _ := Fingerprints(chunk); err == nil && len(ids) != len(prints) {
			t.Errorf("got %d IDs, want %d", len(ids), len(prints))
		}
	})
}
