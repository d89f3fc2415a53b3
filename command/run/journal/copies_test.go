package journal

import (
	"io"
	"os"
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

// TestDeletedAfterAKill: a killed run has not recorded what it wrote, so every run that reuses its items names the changed directory.
func TestDeletedAfterAKill(t *testing.T) {
	f := newFixture(t, "tool")
	path := filepath.Join(f.state, journalFile)
	var killed []byte
	f.run(All, func(item string) {
		var err error
		killed, err = os.ReadFile(path)
		f.check(err)
		f.write("res/"+item+".gz", item)
	})
	f.check(os.WriteFile(path, killed, 0o600))
	info, err := os.Stat(path)
	f.check(err)
	f.waitUntil(info.ModTime().UnixNano())
	f.check(os.Remove("res/a.txt.gz"))
	const want = `if you deleted its outputs or added inputs there, run without -resume: ".", "res"`
	f.wantResume("b.txt ", want)
	f.wantResume("", want)
}
