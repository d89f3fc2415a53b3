package store

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// TestPlacedOutputs: a placed output is readable until the space is needed. Then it is neither readable nor lost, and others stay.
func TestPlacedOutputs(t *testing.T) {
	s := open(t, t.TempDir())
	r, placed, later := run(t, s), Key{0, 1}, Key{0, 2}
	for _, k := range []Key{placed, later} {
		dirs, err := r.OutputDirs(k, []string{"o"})
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dirs[0].Host, "f"), make([]byte, 10_000), 0o644))
		rec := record(k.Partition, k.Attempt)
		rec.Manifest = output.Manifest{Files: []sheaf.File{{Output: "o", Path: "f", Size: 10_000}}}.Encode()
		rec.Digest = output.Digest(rec.Manifest)
		add(t, r, rec, "", "")
	}
	must(t, s.Sync())
	read := func(k Key) error {
		f, _, err := r.Open(k, "o", "f")
		if err == nil {
			err = f.Close()
		}
		return err
	}
	if got := s.PlacedBytes(t.Context(), math.MaxInt64); got != 0 {
		t.Errorf("got %d placed bytes, want none", got)
	}
	must(t, r.MarkPlaced([]Key{placed}, "s3://lake/out/"))
	must(t, read(placed))
	if freed, err := s.DropPlaced(t.Context(), math.MaxInt64); err != nil || freed < 10_000 || freed >= 20_000 {
		t.Errorf("got %d bytes freed and %v, want those of one output", freed, err)
	}
	must(t, read(later))
	if err := read(placed); sheaf.ClassOf(err) != sheaf.Conflict || !strings.Contains(err.Error(), "went to s3://lake/out/") {
		t.Errorf("got %v, want an error that says where it went", err)
	}
	rec, err := r.Record(0, 1)
	must(t, err)
	must(t, r.Missing([]Span{{First: 0, Count: 1, Attempt: 1}}, rec.Digest[:], func(_ Key, reason string) {
		t.Errorf("got it missing because %s, want it not computed again", reason)
	}))
	must(t, r.DeleteFiles(later))
	if err := read(later); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("another attempt's lost file: got %v, want NotFound", err)
	}
}
