package output

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// TestSection compares bisecting with reading every line, for odd names, long lines and outputs in any order.
func TestSection(t *testing.T) {
	random := seeded.Rand(1, 2)
	name := func() (s string) {
		pieces := []string{"a", "b", "/", ".", "\n", "\xff", "é", `,"size":`, `\`, ",", strings.Repeat("\x01", 900)}
		for range random.IntN(4) {
			s += pieces[random.IntN(len(pieces))]
		}
		return s
	}
	for round := range 1000 {
		wanted, from, before := fmt.Sprint("o", random.IntN(4)), name(), name()
		var all, want []byte
		for _, o := range random.Perm(4)[:random.IntN(5)] {
			paths := make([]string, random.IntN(20))
			for i := range paths {
				paths[i] = name() + "a"
			}
			slices.Sort(paths)
			for _, p := range slices.Compact(paths) {
				f := sheaf.File{Output: fmt.Sprint("o", o), Path: p, Parts: make([]sheaf.Part, []int{0, 1, 1, 200}[random.IntN(4)])}
				line := append(f.AppendJSON(nil), '\n')
				if all = append(all, line...); f.Output == wanted && p >= from && (before == "" || p < before) {
					want = append(want, line...)
				}
			}
		}
		section, err := Section(bytes.NewReader(all), int64(len(all)), wanted, from, before)
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if got, _ := io.ReadAll(section); !bytes.Equal(got, want) {
			t.Fatalf("round %d, %s from %q before %q: got %d bytes, want %d", round, wanted, from, before, len(got), len(want))
		}
	}
}

type countingReader struct {
	io.ReaderAt
	bytes int
}

func (c *countingReader) ReadAt(b []byte, offset int64) (int, error) {
	c.bytes += len(b)
	return c.ReaderAt.ReadAt(b, offset)
}

// One file of a result took a pass over the whole manifest.
func TestSectionReadsLittle(t *testing.T) {
	var all []byte
	for i := range 200_000 {
		all = append(sheaf.File{Output: "out", Path: fmt.Sprintf("%07d", i)}.AppendJSON(all), '\n')
	}
	in := &countingReader{ReaderAt: bytes.NewReader(all)}
	section, err := Section(in, int64(len(all)), "out", "0150000", "0150001")
	if err != nil || section.Size() != int64(len(all)/200_000) || in.bytes > len(all)/20 {
		t.Errorf("got %v after reading %d of %d bytes, want one line for a twentieth", err, in.bytes, len(all))
	}
}

// FuzzSection: a corrupt manifest gives an error or some part of it, and the search ends.
func FuzzSection(f *testing.F) {
	f.Add([]byte("{\"output\":\"a\",\"path\":\"x\",\"size\":1}\n{\"output\":\"b\",\"path\":\"y\",\"size\":1}\n"), "b", "y", "z")
	f.Add([]byte("{\"size\":\n,\"size\":\n"), "b", "", "")
	f.Fuzz(func(t *testing.T, manifest []byte, output, from, before string) {
		section, err := Section(bytes.NewReader(manifest), int64(len(manifest)), output, from, before)
		if err == nil && (section.Size() < 0 || section.Size() > int64(len(manifest))) {
			t.Errorf("got %d bytes, want at most %d", section.Size(), len(manifest))
		}
	})
}
