package rows

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestEncode: rows survive the chunks unchanged, and the digest notices any other row.
func TestEncode(t *testing.T) {
	table := &sheaf.Rows{Columns: []string{"a", "b"}, Values: [][]string{{"", ""}, {"1\t2", "x\ny"}, {"007", "\xff\\"}}}
	for i := range 40_000 {
		table.Values = append(table.Values, []string{fmt.Sprint(i), strings.Repeat(fmt.Sprint(i*7919), i%5)})
	}
	e, err := Encode(table)
	if err != nil {
		t.Fatal(err)
	}
	if e.Count != len(table.Values) || len(e.Chunks) < 3 {
		t.Fatalf("got %d rows in %d chunks, want all rows in at least 3", e.Count, len(e.Chunks))
	}
	want := &sheaf.Rows{Count: e.Count, Digest: e.Digest}
	c := NewChecker()
	n := 0
	for _, k := range slices.Concat(e.Chunks[:2], e.Chunks[1:]) { // a stream that broke repeats a chunk
		if err := c.Chunk(k.Data, k.First, k.Count, func(row Row) error {
			if !slices.Equal(row.Values, table.Values[n]) {
				t.Fatalf("row %d: got %q, want %q", n, row.Values, table.Values[n])
			}
			n++
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.End(want); err != nil || n != e.Count {
		t.Errorf("got %d rows, %v, want all rows", n, err)
	}
	if err := c.End(&sheaf.Rows{Count: e.Count, Digest: strings.Repeat("0", 64)}); err == nil {
		t.Error("wrong digest: got no error, want one")
	}
	if err := NewChecker().Chunk(e.Chunks[1].Data, e.Chunks[1].First, e.Chunks[1].Count, nil); err == nil {
		t.Error("missing first chunk: got no error, want one")
	}
}

func TestEncodeRejects(t *testing.T) {
	for name, row := range map[string][]string{"fewer values": {"x"}, "more values": {"x", "y", "z"}, "no values": {},
		"a long row": {"x", strings.Repeat("y", sheaf.MaxRowKey)}} {
		_, err := Encode(&sheaf.Rows{Columns: []string{"a", "b"}, Values: [][]string{{"1", "2"}, row}})
		if err == nil || !strings.Contains(err.Error(), "row 2") {
			t.Errorf("%s: got %v, want an error that names row 2", name, err)
		}
	}
}

func BenchmarkEncode(b *testing.B) {
	for b.Loop() {
		e := NewEncoder(3)
		for i := range 100_000 {
			if err := e.Add([]string{fmt.Sprint(i), "0.1", "name"}); err != nil {
				b.Fatal(err)
			}
		}
		if _, err := e.Close(); err != nil {
			b.Fatal(err)
		}
	}
}
