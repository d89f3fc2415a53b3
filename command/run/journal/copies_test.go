package journal

import (
	"io"
	"path/filepath"
	"testing"
)

// TestKilledOnCopies reads the journal as a kill would leave it.
func TestKilledOnCopies(t *testing.T) {
	f := newFixture(t, "true")
	j, err := Open(f.state, Options{Code: f.code, Notify: func(string) {}, Warn: func(string) {}, KeepOutput: func(string) {}})
	f.check(err)
	defer j.Close()
	f.check(j.Start(Plan{Items: 1, Units: 1, OnCopies: true, Name: func(int) string { return "a" }, Key: func(int) string { return "" },
		Paths: func(int) []string { return nil }, Named: func(int) []string { return nil }, Range: func(int) (int, int) { return 0, 1 }}))
	check := func(when string, want bool) {
		var h history
		f.check(h.load(filepath.Join(f.state, journalFile)))
		defer h.close()
		if got := h.onlyFinishedWrote(); got != want {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	check("at the start", true)
	j.NoteReturn("a.txt", false)
	check("while a file is moved", false)
	j.Record([]int32{0}, nil, func(io.Writer) error { return nil })
	check("after the success", true)
}
