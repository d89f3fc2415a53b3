package place_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/request/requesttest"
)

// TestCommit: only the {out} of a committed task appears, and no two tasks get one path.
func TestCommit(t *testing.T) {
	t.Chdir(t.TempDir())
	ui, _, stderr := requesttest.NewUI()
	w := requesttest.Work(t, requesttest.Local, "--o out -- tool {} {out}", "a", "b", "c")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, err := place.OpenDir(ui, w)
	must(err)
	out, err := place.NewOut(ui, w, dir, nil)
	must(err)
	for partition, name := range []string{"a", "b", "a"} {
		must(out.Prepare(partition))
		must(os.WriteFile(filepath.Join(out.Staging(partition), name), []byte{byte('0' + partition)}, 0o600))
	}
	_, err = out.Commit(0)
	must(err)
	out.Discard(1)
	if _, err := out.Commit(2); !errors.Is(err, place.ErrSameOut) {
		t.Errorf("got %v, want %v", err, place.ErrSameOut)
	}
	place.CloseDir(ui, w, dir)
	names, _ := filepath.Glob("out/*")
	content, _ := os.ReadFile("out/a")
	if !slices.Equal(names, []string{"out/a"}) || string(content) != "0" || stderr.Len() > 0 {
		t.Errorf("got %q with %q, and %q, want only the first output", names, content, stderr)
	}
}
