package merge

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"runtime"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// heapWriter discards its input and regularly measures the live heap.
type heapWriter struct {
	writes, lines int
	maxHeap       uint64
}

func (w *heapWriter) Write(b []byte) (int, error) {
	if w.writes++; w.writes%16 == 1 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		w.maxHeap = max(w.maxHeap, m.HeapAlloc)
	}
	w.lines += bytes.Count(b, []byte{'\n'})
	return len(b), nil
}

// generatePartitions generates partitions on demand, each with one file. name returns its name.
func generatePartitions(n int, name func(i int) string) iter.Seq2[Partition, error] {
	return func(yield func(Partition, error) bool) {
		for i := range n {
			f := sheaf.File{Output: "o", Path: name(i), Size: 1, SHA256: strings.Repeat("0", 64), Mode: 0o644}
			if !yield(Partition{Index: i, Attempt: 1, Node: "node", Files: []sheaf.File{f}}, nil) {
				return
			}
		}
	}
}

// TestMergeMemoryIsBounded checks that ten times the parts or ten times the files do not need more memory.
func TestMergeMemoryIsBounded(t *testing.T) {
	const small, tolerance = 10_000, 2 << 20 // parts; allowed difference of the live heap in bytes
	for _, c := range []struct {
		rule  string
		name  func(i int) string
		lines func(n int) int
	}{
		{sheaf.MergeConcat, func(int) string { return "all.csv" }, func(int) int { return 1 }},
		{sheaf.MergeUnion, func(i int) string { return fmt.Sprintf("%02d/image%08d.jpg", i%100, i) }, func(n int) int { return n }},
	} {
		live := func(n int) uint64 {
			w := &heapWriter{}
			_, err := Merge(context.Background(), []sheaf.Output{{Name: "o", Merge: c.rule}}, generatePartitions(n, c.name), w,
				Options{Dir: t.TempDir(), Memory: 128 << 10})
			if err != nil || w.lines != c.lines(n) {
				t.Fatalf("%s of %d: got %d lines, %v, want one per file", c.rule, n, w.lines, err)
			}
			return w.maxHeap
		}
		if few, many := live(small), live(10*small); many > few+tolerance {
			t.Errorf("%s: got a heap of %d bytes with %d parts and %d with ten times as many, want about the same",
				c.rule, few, small, many)
		}
	}
}
