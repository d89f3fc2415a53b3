package serve

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestDirectWriterKeepsEveryByte(t *testing.T) {
	for _, size := range []int{0, 1, directBlock - 1, directBlock, 2*directBlock + 513} {
		want := make([]byte, size)
		rand.Read(want)
		f, err := os.Create(filepath.Join(t.TempDir(), "pack"))
		if err != nil {
			t.Fatal(err)
		}
		w := newDirectWriter(f)
		for piece := range slices.Chunk(want, 300_001) {
			if n, err := w.Write(piece); n != len(piece) || err != nil {
				t.Fatalf("write %d bytes: got %d, %v", len(piece), n, err)
			}
		}
		if err := errors.Join(w.finish(), f.Close()); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %d bytes and error %v, want the %d that were written", len(got), err, size)
		}
	}
}
