package publish

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// publishLatest publishes an empty result of a run that was submitted with an index. Two runs share each millisecond.
func publishLatest(t *testing.T, dir string, index int) error {
	p, run := openDestination(t, dir), sheaf.RunID(fmt.Sprint("r", index))
	in := Input{Run: run, Attempt: 1, Submitted: time.UnixMilli(int64(1 + index/2)), Manifest: strings.NewReader(""), Dir: t.TempDir()}
	if _, err := Write(t.Context(), p, in); err != nil {
		return err
	}
	if err := Finish(t.Context(), p, run, 1, ""); err != nil {
		return err
	}
	return SetLatest(t.Context(), p, run, uint64(index))
}

// TestLatest: the run that was submitted last wins, whichever ends last.
func TestLatest(t *testing.T) {
	dir := t.TempDir()
	for _, together := range [][]int{{1, 2, 3, 4, 5, 7}, {6}, {0}} {
		var runs sync.WaitGroup
		for _, index := range together {
			runs.Go(func() {
				if err := publishLatest(t, dir, index); err != nil {
					t.Error(err)
				}
			})
		}
		runs.Wait()
		data, _ := os.ReadFile(filepath.Join(dir, LatestName))
		if latest, err := decodeLatest(data); err != nil || latest.Run != "r7" {
			t.Errorf("after %v: got %s (%v), want run r7", together, data, err)
		}
		if got, err := filepath.EvalSymlinks(filepath.Join(dir, currentName)); !strings.HasSuffix(got, "/r7/1/outputs") {
			t.Errorf("after %v: got a link to %q (%v), want the outputs of r7", together, got, err)
		}
	}
	if hidden, _ := filepath.Glob(dir + "/.*"); len(hidden) > 0 {
		t.Errorf("got %q, want no hidden files", hidden)
	}
}

func TestLatestKeepsForeignFiles(t *testing.T) {
	for _, name := range []string{LatestName, currentName} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, name), []byte("{}"), 0o644); err != nil {
			t.Fatal(err)
		}
		err := publishLatest(t, dir, 1)
		if got, _ := os.ReadFile(filepath.Join(dir, name)); sheaf.ClassOf(err) != sheaf.Conflict || string(got) != "{}" {
			t.Errorf("%s: got %v and %q, want a conflict and the file unchanged", name, err, got)
		}
	}
}
