package sparse

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"pgregory.net/rapid"
)

func TestContentIsKept(t *testing.T) {
	name := filepath.Join(t.TempDir(), "f")
	rapid.Check(t, func(t *rapid.T) {
		f, err := os.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		w, want := &Writer{File: f}, []byte{}
		for range rapid.IntRange(0, 5).Draw(t, "writes") {
			b := make([]byte, rapid.SampledFrom([]int{0, 1, blockSize - 1, blockSize, 3*blockSize + 7}).Draw(t, "length"))
			if len(b) > 0 && rapid.Bool().Draw(t, "data") {
				b[rapid.IntRange(0, len(b)-1).Draw(t, "at")] = 1
			}
			if _, err := w.Write(b); err != nil {
				t.Fatal(err)
			}
			want = append(want, b...)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("got %d bytes, %v; want the %d that were written", len(got), err, len(want))
		}
	})
}
