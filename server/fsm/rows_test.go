package fsm_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// TestRowsInSnapshots: a server that starts from a snapshot has the rows that arrived before it, and continues like the
// others. Once the manifest is sealed, no server keeps them.
func TestRowsInSnapshots(t *testing.T) {
	s := newScript(t)
	for _, line := range []string{"level 2", "node n1 boot=a", "job r rows=5", "chunk r - 0 0 0 2", "chunk r - 0 1 2 1"} {
		s.line(line)
	}
	var image bytes.Buffer
	if _, err := s.m.Image().WriteTo(&image); err != nil {
		t.Fatal(err)
	}
	files, err := state.OpenFileChunks(nil, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	other := fsm.New(state.New(files))
	if err := other.Restore(bytes.NewReader(image.Bytes())); err != nil {
		t.Fatal(err)
	}
	apply := func(lines ...string) {
		t.Helper()
		s.entry = func(b []byte) {
			if _, err := other.Apply(s.index+1, slices.Clone(b)); err != nil {
				t.Fatal(err)
			}
		}
		for _, line := range lines {
			s.line(line)
		}
		if a, b := s.snap().Digest(), other.Store().Snapshot().Digest(); a != b {
			t.Errorf("after %q: got different digests, want the same", lines[len(lines)-1])
		}
	}
	apply("chunk r - 0 2 3 2", "split r n1", "chunk r n1 1 0 0 5")
	r := other.Store().Snapshot().Run("r")
	for i, want := range []string{"chunk 0", "chunk 1", "chunk 2"} {
		if b, err := other.Store().RowsChunk(r, i); err != nil || string(b) != want {
			t.Errorf("rows chunk %d: got %q (%v), want %q", i, b, err, want)
		}
	}
	apply("seal r n1 1 1 5")
	for name, store := range map[string]*state.Store{"first": s.m.Store(), "other": other.Store()} {
		if b, err := store.Chunks().Get("r", state.RowsAttempt, 0, 1); err == nil {
			t.Errorf("%s server: got rows %q, want them deleted", name, b)
		}
		if b, err := store.Chunk(store.Snapshot().Run("r"), 0); err != nil || string(b) != "chunk 0" {
			t.Errorf("%s server: got manifest %q (%v), want chunk 0", name, b, err)
		}
	}
}
