package store

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestMissing checks that the store reports expected outputs whose record or files are missing or different.
func TestMissing(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	defer func() { must(t, s.Close()) }()
	r := run(t, s)
	var digests []byte
	for p := range 5 {
		rec := record(p, 1)
		rec.Manifest = nil
		if p == 2 || p == 3 {
			rec.Manifest = []byte("a file\n")
			_, err := r.OutputDirs(Key{p, 1}, []string{"out"})
			must(t, err)
		}
		if p != 1 {
			add(t, r, rec, "", "")
		}
		if p == 4 {
			rec.Digest[5]++
		}
		digests = append(digests, rec.Digest[:]...)
	}
	must(t, s.Sync())
	must(t, os.RemoveAll(filepath.Join(dir, "runs", "run-1", "out", "3.1")))
	var got []string
	note := func(k Key, reason string) { got = append(got, fmt.Sprint(k, " ", reason)) }
	must(t, r.Missing([]Span{{First: 0, Count: 2, Attempt: 1}, {First: 2, Count: 3, Attempt: 1}}, digests, note))
	want := []string{"{1 1} its record is gone", "{3 1} its output files are gone", "{4 1} its record is of another output"}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got missing %q, want %q", got, want)
	}
	if err := r.Missing([]Span{{First: 0, Count: 2, Attempt: 1}}, digests[:32], note); err == nil {
		t.Error("too few digests: got no error, want one")
	}

	got = nil
	other, err := s.Run("gone")
	must(t, err)
	must(t, other.Missing([]Span{{First: 0, Count: 1, Attempt: 1}}, digests, note))
	if len(got) != 1 {
		t.Errorf("deleted run: got missing %q, want one", got)
	}
}
